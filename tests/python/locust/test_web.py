"""Locust's web UI in a browser, with the tab "Withdrawals", for one or several processes."""

import contextlib
import json
import os
import re
import signal
import urllib.error
import urllib.request
from itertools import batched, pairwise

import pytest
from shared.examples.web_application import serve
from shared.locust.locust_runs import LOCUSTFILES, ONLY_LUA, balance_of, needs_locust
from shared.locust.locust_site import START, TIMEOUT, wait_for_workers, wait_until
from shared.processes.browser import open_browser

import redislock
from redislock._tools.servers.redis import check_port

pytestmark = needs_locust

BACKSPACE = "\ue003"  # in the protocol WebDriver


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    with open_browser(tmp_path_factory.mktemp("profile")) as driver:
        yield driver


def press(browser, label):
    path = f"//button[.='{label}'][not(@disabled)]"
    button = wait_until(lambda: browser.find_elements("xpath", path))[0]
    browser.execute_script("arguments[0].click()", button)


def fill_in(browser, name, text):
    field = wait_until(lambda: browser.find_elements("name", name))[0]
    browser.execute_script("arguments[0].focus(); arguments[0].select()", field)
    field.send_keys(text or BACKSPACE)


def text_of(browser, selector):
    return browser.execute_script("return document.querySelector(arguments[0])?.textContent ?? ''", selector)


def cell(browser, name, column):
    """Return the text of a cell in the row that begins with `name`."""
    script = """
        const row = [...document.querySelectorAll('tbody tr')]
            .find(each => each.cells[0].textContent === arguments[0]);
        return row ? row.cells[arguments[1]].textContent : '';
    """
    return browser.execute_script(script, name, column)


def count_in_table(browser, name):
    """Return the number of successful requests that the tab or the page shows."""
    return int(cell(browser, name, 1).replace(",", "") or 0)


def chart_lengths(browser, chart_id):
    script = "return [...document.querySelectorAll(`#${arguments[0]} polyline`)].map(e => e.points.length)"
    return browser.execute_script(script, chart_id)


@pytest.mark.ci
@pytest.mark.timeout(240)
@pytest.mark.parametrize(
    ("arguments", "external_workers", "workers"),
    [((), 0, 0), (("--processes", "2"), 0, 2), ((), 2, 2)],
    ids=["one process", "--processes 2", "master with two workers"],
)
def test_tab_and_charts_in_a_browser(start, browser, server, user, arguments, external_workers, workers):
    site = start(*arguments, workers=external_workers)
    wait_for_workers(site, workers)
    browser.get(site.url)
    form = wait_until(lambda: browser.find_elements("css selector", "form"))[0]
    assert browser.find_element("name", "host").get_attribute("value") == server.url
    for name in ("userId", "withdrawAmount", "amountJitter", "initBalance", "keyPrefix", "maxRetries"):
        assert browser.find_elements("name", name), name
    count = browser.find_element("name", "userCount")
    browser.execute_script("arguments[0].select()", count)
    count.send_keys("8")
    form.submit()

    tab = wait_until(lambda: browser.find_elements("xpath", "//*[@role='tab'][.='Withdrawals']"))[0]
    tab.click()
    initial_count = wait_until(lambda: count_in_table(browser, "withdraw_lua"))
    wait_until(lambda: count_in_table(browser, "withdraw_lua") > initial_count)
    assert cell(browser, "Consistency check", 2) == "at the end of the run"

    window_of_tab = browser.current_window_handle
    browser.switch_to.new_window("window")
    browser.get(re.search(r"charts at (\S+)", site.log.read_text())[1])
    wait_until(lambda: count_in_table(browser, "withdraw_lua"))
    check, table = browser.find_element("id", "consistency"), browser.find_element("tag name", "table")
    assert check.text == "Consistency check: at the end of the run"
    assert check.location["y"] < table.location["y"]
    chart_sizes = wait_until(lambda: chart_lengths(browser, "ok"))
    assert len(chart_sizes) <= 3
    wait_until(lambda: sum(chart_lengths(browser, "ok")) > sum(chart_sizes) + 3)
    wait_until(lambda: sum(chart_lengths(browser, "p99")))

    site.post("/stop")
    wait_until(lambda: check.get_attribute("class"))
    assert check.text == "Consistency check: passed"
    assert check.get_attribute("class") == "good"
    columns = table.text.splitlines()[0].split()
    assert {"ok", "error", "rate"} < {*columns}
    assert "missing" not in columns  # contains only zeros
    assert "withdraw_watch" in table.text
    times = [each["at"] for each in site.get("/withdrawals/data")["samples"]]
    assert all(end - begin > 0.99 for begin, end in pairwise(times))  # no incomplete interval
    withdrawn = 3 * sum(site.ok(f"withdraw_{each}") for each in ("lua", "lock", "watch"))
    with redislock.Client(server.url) as client:
        assert client.balance(user) == START - withdrawn
    browser.close()
    browser.switch_to.window(window_of_tab)
    wait_until(lambda: cell(browser, "Consistency check", 2) == "passed")
    assert count_in_table(browser, "withdraw_lua") == site.ok("withdraw_lua")
    code, log = site.stop()
    assert code == 0, log
    assert "consistency check: passed" in log
    assert "Traceback" not in log


def facts(browser):
    script = "return [...document.querySelectorAll('dt, dd')].map(each => each.textContent)"
    return dict(batched(browser.execute_script(script), 2, strict=True))


@pytest.mark.ci
@pytest.mark.timeout(240)
@pytest.mark.parametrize("workers", [0, 1])
def test_live_page_says_what_it_shows(start, browser, own_server, user, workers):
    def wait_for(selector, text):
        wait_until(lambda: text in text_of(browser, selector))

    site = start(*ONLY_LUA, workers=workers, host=f"{own_server.url}?timeout=7")
    browser.get(f"{site.url}/withdrawals")
    wait_for("#state", "not started")
    assert (text_of(browser, "h1"), facts(browser)) == ("locustfile.py", {})
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: count_in_table(browser, "withdraw_lua") and facts(browser)["Users (peak)"] == "2")
    assert text_of(browser, "#state") == "State: running."
    assert facts(browser)["Server"].startswith(own_server.url)
    wait_until(lambda: not text_of(browser, "#trouble"))
    os.kill(own_server.pid, signal.SIGSTOP)
    wait_for("#trouble", "for a reply")
    wait_for("#trouble", "failing")
    os.kill(own_server.pid, signal.SIGCONT)
    wait_until(lambda: not text_of(browser, "#trouble"))
    with redislock.Client(own_server.url) as client:
        client.deposit(user, 1_000_000)
    site.post("/stop")
    wait_for("#state", "ended")
    assert text_of(browser, "#consistency").startswith("Consistency check: lost ")
    first_title = browser.title

    browser.find_element("link text", "Back to Locust").click()
    wait_until(lambda: cell(browser, "Consistency check", 2).startswith("FAILED: lost "))
    assert int(cell(browser, "withdraw_lua", 7)) > 6000  # the longest latency
    page = cell(browser, "Charts", 2)
    press(browser, "Reset")
    wait_until(lambda: not cell(browser, "Consistency check", 2))
    browser.get(page)
    wait_for("#state", "ended")
    assert text_of(browser, "#consistency") == text_of(browser, "tbody") == ""

    wait_for_workers(site, workers)
    site.post("/swarm", user_count=1, spawn_rate=1)
    wait_until(lambda: count_in_table(browser, "withdraw_lua"))
    assert site.stop()[0] == 1
    wait_for("#trouble", "No reply from Locust")
    assert text_of(browser, "#state") == "State: ended."
    assert text_of(browser, "#consistency") == "Consistency check: passed"
    assert facts(browser)["Users (peak)"] == "1"
    assert browser.title != first_title


@pytest.mark.ci
def test_start_works_after_stop_with_workers(start, browser):
    site = start(*ONLY_LUA, "--stop-timeout", "600", workers=2)
    browser.get(site.url)
    for runs in (1, 2):
        press(browser, "Start")
        wait_until(lambda: site.get("/withdrawals/data")["running"] and site.ok("withdraw_lua"))
        press(browser, "Stop")
        wait_until(lambda runs=runs: site.log.read_text().count("consistency check: passed\n") == runs)
        press(browser, "New")


@pytest.mark.ci
@pytest.mark.parametrize("workers", [0, 2])
def test_form_selects_strategies(start, server, user, workers):
    arguments = ("--class-picker", "--user-id", "", "--key-prefix", user)
    site = start(*arguments, workers=workers)
    for strategy in ("lock", "lua"):
        name = f"withdraw_{strategy}"
        form = {"user_count": 2, "spawn_rate": 2, "user_classes": "WithdrawingUser", "strategies": strategy}
        assert site.post("/swarm", **form)["success"]
        wait_until(lambda name=name: site.ok(name))
        site.post("/stop")
        wait_for_workers(site, workers)
        report = site.get("/withdrawals/data")
        assert [row[0] for row in report["table"][1:]] == [name]
        assert report["passed"]
        with redislock.Client(server.url, prefix=user) as client:
            assert client.balance(f"load-test-{strategy}") == START - 3 * site.ok(name)
            assert client.balance("load-test-watch") is None


TEN_CALLS = """
from locust import constant, task
from redislock.locust import RedisLockUser, Workload

class Buyer(RedisLockUser):
    wait_time = constant(600)

    @classmethod
    def accounts(cls, environment):
        return Workload.of(environment).accounts()

    @task
    def buy(self):
        for _ in range(10):
            self.client.withdraw_lua(Workload.of(self.environment).user, 3)
"""


@pytest.mark.parametrize(
    ("workers", "lost"),
    [(0, 0), pytest.param(0, 5, marks=pytest.mark.ci), pytest.param(2, 0, marks=pytest.mark.ci)],
)
def test_button_resets_the_page_but_the_check_covers_the_whole_run(start, server, user, workers, lost):
    site = start(workers=workers, source=TEN_CALLS)
    with redislock.Client(server.url) as client:
        site.post("/swarm", user_count=4, spawn_rate=4)
        wait_until(lambda: site.ok("withdraw_lua") == 40)
        if lost:
            client.withdraw(user, lost)
        site.press_reset()
        assert not site.get("/withdrawals/data")["table"]
        site.post("/swarm", user_count=6, spawn_rate=6)
        wait_until(lambda: site.ok("withdraw_lua") >= 20)
    site.post("/stop")
    assert site.ok("withdraw_lua") == 20
    assert site.get("/withdrawals/data")["consistency"].startswith("lost " if lost else "passed")
    site.press_reset()
    report = site.get("/withdrawals/data")
    assert not report["table"]
    assert not report["samples"]
    assert (report["consistency"], report["passed"], report["failed"]) == ("", False, False)
    code, log = site.stop()
    assert f"consistency check: {'lost ' if lost else 'passed'}" in log
    assert code == bool(lost), log
    assert "Traceback" not in log


@pytest.mark.ci
@pytest.mark.parametrize(("workers", "changes_back"), [(0, False), (0, True), (1, False)])
def test_check_is_not_possible_after_edit_has_changed_the_prefix(start, server, user, workers, changes_back):
    host = f"{server.url}?prefix={user}"
    site = start(workers=workers, host=host, source=TEN_CALLS)
    site.post("/swarm", user_count=1, spawn_rate=1)
    wait_until(lambda: site.ok("withdraw_lua") == 10)
    with redislock.Client(server.url, prefix=f"{user}-new") as client:
        client.init(user, 100)
    site.post("/swarm", user_count=2, spawn_rate=2, host=f"{host}-new")
    wait_until(lambda: site.ok("withdraw_lua") == 20)
    if changes_back:
        site.post("/swarm", user_count=2, spawn_rate=2, host=host)
    site.post("/stop")
    assert re.match("not possible: .*prefix", site.get("/withdrawals/data")["consistency"])


@pytest.mark.ci
@pytest.mark.parametrize("workers", [0, 2])
def test_every_start_counts_from_zero(start, server, user, workers):
    site = start(*ONLY_LUA, workers=workers)
    for amount in (3, 5):
        assert site.post("/swarm", user_count=4, spawn_rate=4, withdraw_amount=amount)["success"]
        wait_until(lambda: site.ok("withdraw_lua") > 50)
        site.post("/stop")
        wait_for_workers(site, workers)
        report = site.get("/withdrawals/data")
        assert not report["running"]
        assert report["consistency"] == "passed"
        assert report["passed"]
        with redislock.Client(server.url) as client:
            withdrawn = {-entry.amount for entry in client.history(user)}
            balance = client.balance(user)
        assert withdrawn == {amount}
        assert balance == START - amount * site.ok("withdraw_lua")
    code, log = site.stop()
    assert code == 0, log
    assert log.count("consistency check: passed") == 2


@pytest.mark.ci
@pytest.mark.parametrize(("processes", "declares_host"), [(0, False), (2, False), (2, True)])
def test_empty_host_means_the_same_in_each_run(
    start, browser, server, own_server, user, processes, declares_host
):
    default = f"{server.url}?prefix={user}"
    source = TEN_CALLS + (f"Buyer.host = {default!r}\n" if declares_host else "")
    variable = "redis://127.0.0.1:1" if declares_host else default
    arguments = ("--processes", str(processes)) if processes else ()
    site = start(*arguments, host=None, source=source, REDISLOCK_URL=variable)
    wait_for_workers(site, processes)
    browser.get(f"{site.url}/?tab=withdrawals")
    for runs, (host, users) in enumerate([(own_server.url, 2), ("", 4)], 1):
        fill_in(browser, "host", host)
        fill_in(browser, "userCount", str(users))
        fill_in(browser, "spawnRate", str(users))
        press(browser, "Start")
        wait_until(lambda users=users: site.ok("withdraw_lua") == 10 * users)
        wait_until(lambda host=host: cell(browser, "Server", 2).startswith(host or server.url))
        press(browser, "Stop")
        wait_until(lambda runs=runs: site.log.read_text().count("consistency check: passed\n") == runs)
        press(browser, "New")
    assert balance_of(own_server, user) == START - 2 * 30
    assert balance_of(server, user, prefix=user) == START - 4 * 30


def wait_for_status(browser, status):
    """Wait until Locust's own page shows this state."""
    wait_until(lambda: status in text_of(browser, "header").upper())


@pytest.mark.ci
@pytest.mark.timeout(240)
@pytest.mark.parametrize("workers", [0, 1])
def test_page_of_locust_follows_a_slow_set_up(start, browser, own_server, user, workers):
    @contextlib.contextmanager
    def start_with_silent_server(timeout):
        fill_in(browser, "host", f"{own_server.url}?timeout={timeout}")
        os.kill(own_server.pid, signal.SIGSTOP)
        try:
            press(browser, "Start")
            wait_for_status(browser, "SPAWNING")  # the page has requested the state
            yield
        finally:
            os.kill(own_server.pid, signal.SIGCONT)

    site = start(workers=workers, host=own_server.url, source=TEN_CALLS)
    browser.get(f"{site.url}/?tab=withdrawals")
    with start_with_silent_server(60):
        press(browser, "Stop")
        wait_until(lambda: "no user started" in cell(browser, "Consistency check", 2))
    press(browser, "New")
    with start_with_silent_server(60):
        assert site.get("/withdrawals/data")["running"]
    wait_until(lambda: count_in_table(browser, "withdraw_lua") == 10)
    press(browser, "Stop")
    wait_until(lambda: cell(browser, "Consistency check", 2) == "passed")
    press(browser, "New")
    with start_with_silent_server(5):
        wait_until(lambda: "could not create the account" in cell(browser, "Consistency check", 2))
        wait_for_status(browser, "STOPPED")
    code, log = site.stop()
    assert code == 1, log
    assert "Traceback" not in log


@pytest.mark.ci
def test_edit_keeps_the_arguments_of_the_run(start, browser, user):
    secret = 'lambda parser: parser.add_argument("--token", default="", is_secret=True)'
    source = (LOCUSTFILES / "locustfile.py").read_text(encoding="utf-8")
    source = source.replace(
        "events.init_command_line_parser.add_listener(add_arguments)", ""
    )  # `start` adds it
    site = start("WithdrawingUser", source=f"{source}events.init_command_line_parser.add_listener({secret})")
    form = {"strategies": "lua,watch", "key_prefix": user, "user_id": "other", "token": "s3same"}
    site.post("/swarm", user_count=2, spawn_rate=2, **form)
    wait_until(lambda: site.ok("withdraw_lua"))
    assert "s3same" not in site.fetch("/")
    browser.get(site.url)  # the page does not know the form of this run
    press(browser, "Edit")
    fill_in(browser, "userCount", "1")
    press(browser, "Update")
    wait_until(lambda: site.get("/stats/requests")["user_count"] == 1)
    wait_until(lambda: not browser.find_elements("name", "userCount"))
    press(browser, "Edit")
    press(browser, "Custom parameters")
    wait_until(lambda: browser.find_element("name", "strategies").is_displayed())
    fill_in(browser, "strategies", "lock")
    fill_in(browser, "userCount", "3")
    press(browser, "Update")
    press(browser, "Logs")
    wait_until(lambda: re.search("--strategies .*lua,watch .*Stop", text_of(browser, "#root")))
    assert site.get("/stats/requests")["user_count"] == 1
    assert not site.post("/swarm", user_count=2, spawn_rate=2, strategies="watch,lua")["success"]
    assert "--max-contenders" in site.post("/swarm", user_count=2, spawn_rate=2, max_contenders=8)["message"]
    assert "--key-prefix" in site.post("/swarm", user_count=2, spawn_rate=2, key_prefix="")["message"]
    edits = dict.fromkeys(("withdraw_amount", "amount_jitter", "init_balance", "max_retries"), 7)
    for name, value in (edits | {"user_id": "ot her"}).items():
        refused = site.post("/swarm", user_count=2, spawn_rate=2, **{name: value})
        assert re.match(f"--{name.replace('_', '-')} .*Stop", refused["message"])
    assert site.post("/swarm", user_count=2, spawn_rate=2, strategies="lua, watch")["success"]
    wait_until(lambda: site.get("/stats/requests")["user_count"] == 2)
    site.post("/stop")
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    assert "missing" not in site.fetch("/stats/requests/csv")  # the default account does not exist
    assert not site.ok("withdraw_lock")
    assert site.post("/swarm", user_count=1, spawn_rate=1, strategies="lock")["success"]
    wait_until(lambda: site.ok("withdraw_lock"))


@pytest.mark.ci
@pytest.mark.parametrize("processes", [0, 2])
@pytest.mark.parametrize(
    ("file", "line", "failure"),
    [
        ("sale.py", "sale-seat: 10 sold, 4 refused\n", "sale-seat: sold "),
        ("bank.py", f"bank-ann: expected {1000 + 14 * 70}, found {1000 + 14 * 70}\n", "lost "),
    ],
    ids=["sale", "bank"],
)
def test_each_run_of_an_example_counts_anew(start, browser, user, processes, file, line, failure):
    source = (LOCUSTFILES / file).read_text(encoding="utf-8") + "import functools\n"
    source += "print = functools.partial(print, flush=True)\n"
    arguments = ("--processes", str(processes)) if processes else ()
    site = start("--key-prefix", user, *arguments, source=source)
    browser.get(site.url)
    for name in ("userCount", "spawnRate"):
        (field,) = wait_until(lambda name=name: browser.find_elements("name", name))
        assert field.get_attribute("value") == "40"
    for runs, (strategy, users) in enumerate([("naive", 40), ("lua", 14)], 1):
        wait_for_workers(site, processes)
        site.post("/swarm", user_count=users, spawn_rate=users, strategy=strategy)
        wait_until(lambda runs=runs: site.log.read_text().count("consistency check: ") == runs)
    first, second = re.findall("consistency check: (.*)", site.log.read_text())
    assert (first.startswith(failure), second) == (True, "passed")
    assert line in site.log.read_text()
    browser.get(f"{site.url}/?tab=withdrawals")
    wait_until(lambda: cell(browser, "Consistency check", 2) == "passed")
    assert site.stop()[0] == 1


@pytest.mark.ci
def test_empty_host_is_refused_if_the_default_is_invalid(start):
    site = start(*ONLY_LUA, REDIS_URL="redis://127.0.0.1:1")
    site.post("/swarm", user_count=1, spawn_rate=1)
    wait_until(lambda: site.ok("withdraw_lua"))
    site.post("/stop")
    assert "REDISLOCK_URL" in site.post("/swarm", user_count=1, spawn_rate=1, host="")["message"]


@pytest.mark.ci
def test_start_without_workers_is_refused(start):
    site = start("--master", "--master-bind-host", "127.0.0.1", "--master-bind-port", str(check_port(0)))
    response = site.post("/swarm", user_count=1, spawn_rate=1)
    assert not response["success"]
    assert re.search("worker.*try again", response["message"])


@pytest.mark.ci
def test_invalid_form_input_starts_nothing(start):
    site = start()
    for field, value, expected in [
        ("withdraw_amount", "0", "--withdraw-amount .* integer from 1"),
        ("init_balance", "lots", "--init-balance .* integer from 0"),
        ("strategies", "sql", "--strategies .* lua,lock"),
        ("key_prefix", "{a}", "--key-prefix .* braces"),
        ("host", "http://localhost", "--host: "),
    ]:
        response = site.post("/swarm", user_count=1, spawn_rate=1, **{field: value})
        assert not response["success"]
        assert re.search(expected, response["message"])
        assert site.get("/stats/requests")["state"] == "ready"
    code, log = site.stop()
    assert code == 0, log


@pytest.mark.ci
def test_lost_money_fails_the_run(start, user, blocking_client):
    site = start(*ONLY_LUA)
    assert site.post("/swarm", user_count=2, spawn_rate=2)["success"]
    wait_until(lambda: site.ok("withdraw_lua") > 10)
    blocking_client.deposit(user, 1_000_000)  # money that the run does not know about
    site.post("/stop")
    report = site.get("/withdrawals/data")
    assert report["consistency"].startswith("lost ")
    assert not report["passed"]
    code, log = site.stop()
    assert code == 1, log
    assert "consistency check: lost " in log


def test_password_is_refused_in_forms_and_hidden_in_the_variable(start, start_server, tmp_path):
    server, report = start_server(port=0, config={"requirepass": "s3same"}), tmp_path / "report.html"
    url = server.url.replace("redis://", "redis://:s3same@")
    site = start(*ONLY_LUA, "--class-picker", "--html", report, host=None, REDISLOCK_URL=url)
    refused = site.post("/swarm", user_count=1, spawn_rate=1, host=url)
    assert not refused["success"]
    assert "REDISLOCK_URL" in refused["message"]
    body = json.dumps({"user_class_name": "WithdrawingUser", "host": url}).encode()
    with pytest.raises(urllib.error.HTTPError) as edited:
        urllib.request.urlopen(f"{site.url}/user", body, timeout=TIMEOUT)
    with edited.value as response:
        texts = [str(refused), response.read().decode()]
    assert "REDISLOCK_URL" in texts[-1]

    assert site.post("/swarm", user_count=2, spawn_rate=2, host="")["success"]
    wait_until(lambda: site.ok("withdraw_lua"))
    site.post("/stop")
    pages = ("/", "/stats/requests", "/stats/report?download=1", "/stats/requests/csv", "/logs")
    texts += map(site.fetch, (*pages, "/withdrawals", "/withdrawals/data"))
    code, log = site.stop(signal.SIGINT)  # then Locust writes the report
    assert code == 0, log
    assert not [text for text in (*texts, log, report.read_text(encoding="utf-8")) if "s3same" in text]


def test_pages_have_the_base_path_and_need_the_login(run_with_buyer):
    statuses = run_with_buyer("""
import locust
from locust.argument_parser import get_parser

options = get_parser().parse_args(["--web-base-path", "/load"])
environment = Environment(user_classes=[Buyer], events=locust.events, parsed_options=options)
environment.create_local_runner()
ui = environment.create_web_ui(web_base_path="/load", web_login=True, delayed_start=True)
ui.app.secret_key = "key"
ui.login_manager.user_loader(lambda name: None)
locust.events.init.fire(environment=environment)
paths = "/load/withdrawals", "/load/withdrawals/data", "/withdrawals"
print([ui.app.test_client().get(path).status_code for path in paths])
""")
    assert statuses == [302, 302, 404]


@pytest.mark.ci
def test_load_on_a_web_service(start, server):
    pytest.importorskip("uvicorn")
    with serve("demo_app", REDISLOCK_URL=server.url) as url:
        site = start(host=None, locustfile=LOCUSTFILES / "service.py")
        form = {"user_count": 4, "spawn_rate": 4, "init_balance": 30}
        refused = site.post("/swarm", host=server.url, **form)
        assert refused["message"].startswith("--host must be")
        assert site.post("/swarm", host=url, **form)["success"]
        wait_until(lambda: site.get("/withdrawals/data")["warning"])
        site.post("/stop")
        data = wait_until(lambda: (data := site.get("/withdrawals/data"))["consistency"] == "passed" and data)
        assert "requests were refused" in data["warning"]
        assert site.ok("/withdraw_lua") == 10
        assert site.stop()[0] == 0


@pytest.mark.ci
def test_form_masks_the_constant_fields(start, browser):
    browser.get(start(host=None, locustfile=LOCUSTFILES / "service.py").url)
    (field,) = wait_until(lambda: browser.find_elements("name", "withdrawFields"))
    assert field.get_attribute("type") == "password"


def test_requests_from_other_sites_are_refused(start, blocking_client, user):
    def status(path, headers, body=b"user_count=1&spawn_rate=1&init_balance=1"):
        try:
            response = urllib.request.urlopen(urllib.request.Request(site.url + path, body, headers))
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status

    site = start()
    for origin in ("https://other.example", "null", "http://127.0.0.1:1", f"{site.url}.other.example"):
        for path in ("/swarm", "/stop", "/user"):
            assert status(path, {"Origin": origin}) == 403
        assert status("/", {"Origin": origin}, None) == 403
    assert blocking_client.balance(user) is None
    behind_proxy = {"Origin": "https://proxy.example", "Sec-Fetch-Site": "same-origin"}
    assert status("/stats/reset", behind_proxy) == status("/", behind_proxy, None) == 403
    assert status("/swarm", {"Origin": site.url}) == 200
    wait_until(lambda: blocking_client.balance(user) == 1)
