"""Run `redislock rebuild`, and read what it should restore."""

import json
import re
import time
from datetime import UTC, datetime

from shared.examples.changes_guide import total_on_redis
from shared.processes.command_line import OK, invoke


def now():
    """Return a time that is after all earlier rows, and before all later ones."""
    time.sleep(0.002)
    moment = datetime.now(UTC)
    time.sleep(0.002)
    return moment


def set_ids_ahead(raw, part, hours=1):
    """Give the next entry of a part the id that a server would make while its clock is ahead."""
    raw.xadd(part, {"at": 0}, id=f"{round((time.time() + hours * 3600) * 1000)}-0")


def state(client, budgets):
    return {budget: (total_on_redis(client, budget), client.expires_at(budget)) for budget in budgets}


def run(url, database, before_loss, *arguments, code=OK):
    return invoke(
        "rebuild", "--url", url, "--database", database, "--before", before_loss, *arguments, code=code
    )


def plan(url, database, before_loss, *arguments):
    return json.loads(run(url, database, before_loss, "--json", *arguments).stdout)


def listed(mark, url, database, before_loss):
    """Return the entry of each row that the printed plan has with this mark."""
    return re.findall(rf"(?m)^{mark}: (\S+)", run(url, database, before_loss).stdout)


def skipping(entries):
    return [f"--skip={entry}" for entry in entries]


def write(url, database, before_loss, *arguments):
    """Write the totals; a relay must run. Return the action for each account that was not kept."""
    accounts = plan(url, database, before_loss, "--write", *arguments)["accounts"]
    return {account["account"]: account["action"] for account in accounts if account["action"] != "keep"}
