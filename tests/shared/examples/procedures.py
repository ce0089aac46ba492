"""Perform the steps of docs/production.md and of the guides for operators, with their own commands.

All machines are this one. So each gets its own ports, and its own folder in place of `/`.
steps.py explains the markers that say what each step does.
"""

import contextlib
import re
import secrets
import shlex
import socket
import subprocess
import textwrap
import time

from shared.examples.acl_rules import DOCS
from shared.examples.steps import PROCEDURES, steps_of
from shared.processes import programs
from shared.processes.command_line import OK, invoke

from redislock._tools.servers.redis import find_server

SET_UP = (DOCS / "production.md").read_text(encoding="utf-8")
BUS_OFFSET = 10_000  # a node of a cluster also listens on its port plus this
SERVER_PORT, TRIAL_PORT, SENTINEL_PORT = "6379", "6380", "26379"


def blocks(page, language):
    return [textwrap.dedent(block) for block in re.findall(rf"(?ms)^ *```{language}\n(.*?)^ *```$", page)]


[REDIS_CONF], [SENTINEL_CONF] = blocks(SET_UP, "text"), blocks(PROCEDURES, "text")
HEALTH, EXPORT_URL = blocks(SET_UP, "sh")
[EXPORT_SENTINEL_URL] = blocks(PROCEDURES, "sh")


def poll(condition, seconds=90):
    """Like `wait_until`, but seldom enough for a condition that starts a program."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.05)
    return result


def link_programs(folder, server=None):
    """Give the programs of Redis or Valkey the names that the pages use."""
    folder.mkdir()
    (folder / "redis-cli").symlink_to(programs.find_redis_cli())
    for name in ("redis-server", "redis-check-aof"):  # one program, whose name decides what it does
        (folder / name).symlink_to(server or find_server().path)


def free_ports(count):
    """Return ports below those that the system hands out. They stay free while a server is stopped."""
    ports = []
    while len(ports) < count:
        port = secrets.choice(range(10_000, 20_000))
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            socket.create_server(("127.0.0.1", port + BUS_OFFSET)).close()
            ports += [port] if port not in ports else []
    return ports


class Machine:
    def __init__(self, root, ports):
        self.root = root
        self.ports = dict(zip((SERVER_PORT, TRIAL_PORT, SENTINEL_PORT), ports, strict=True))
        self.processes = {}  # by the port on the pages
        self.data, self.etc, self.tmp = (root / name for name in ("var/lib/redis", "etc/redis", "var/tmp"))
        for folder in (self.data, self.etc, self.tmp):
            folder.mkdir(parents=True)

    def runs(self, port=SERVER_PORT):
        return port in self.processes and self.processes[port].poll() is None

    def kill(self):
        self.processes[SERVER_PORT].kill()
        self.processes[SERVER_PORT].wait()

    def install(self, server):
        """Give this machine another version than the others. A running server keeps its own."""
        link_programs(self.root / "bin", server)

    def newest_aof(self):
        return max(self.data.rglob("*.aof"), key=lambda file: file.stat().st_mtime)

    def append_incomplete_write(self):
        with self.newest_aof().open("ab") as file:
            file.write(b"*1\r\n$5\r\nMULTI\r\n*3\r\n$6\r\nDEC")


class Operator:
    """Follows the pages. The master is always `10.0.0.1`, as it is there."""

    def __init__(self, folder, count=3, server=None):
        link_programs(folder / "bin", server)
        self._path = f"{folder / 'bin'}:{programs.environment()['PATH']}"
        ports = free_ports(3 * count)
        self.machines = [
            Machine(folder / f"machine-{number}", ports[number::count]) for number in range(count)
        ]
        self.master, self.replica, self._third = self.machines[:3]
        self.sentinels = []
        self.export_url = EXPORT_URL  # the block that sets the application's URL
        self.password = re.search(r"`export REDISCLI_AUTH=(\S+)`", PROCEDURES)[1]
        # What to do for the steps with the marker `do`.
        self.actions = {
            "check-master-stopped": self._check_that_master_is_stopped,
            "swap-roles": self._swap_roles,
            "write-sentinel-files": self._write_sentinel_files,
        }
        self._promoted = None  # by hand, while the pages still call it the replica

    def set_up_servers(self):
        [replicaof] = re.findall(r"`(replicaof .*?)`", SET_UP)
        [start] = re.findall(r"`(redis-server .*?)`", SET_UP)
        for machine, text in ((self.master, REDIS_CONF), (self.replica, f"{REDIS_CONF}{replicaof}\n")):
            (machine.etc / "redis.conf").write_text(self.localize(text, machine))
            self.run(start, machine)
        self.run(HEALTH, self.master)
        self.perform("Resume service")  # waits for the replica's first AOF, without which it refuses to stop

    def set_up_sentinels(self):
        self.sentinels = [self.master, self.replica, self._third]
        self._write_sentinel_files()
        self.perform("Set up Sentinels")

    def url(self, export=None, master=None):
        """Return the URL that a block of the pages sets."""
        url = shlex.split(export or self.export_url)[1].removeprefix("REDISLOCK_URL=")
        return self.localize(url, self.master, master)

    def health(self):
        """Return the result of the command that the page shows for monitoring."""
        return self._invoke(HEALTH)

    def perform(self, title, part=0, first=1, last=None):
        """Perform a procedure and those that it leads to. Return what its own commands have printed."""
        printed = {}
        for step in steps_of(title, part)[first - 1 : last]:
            if step.kind == "follow":
                self.perform(step.linked_title)
            elif step.kind == "follow-from-step":
                self.perform(step.linked_title, first=step.linked_number)
            elif step.kind == "do":
                self.actions[step.target]()
            else:
                command = step.commands[0]
                for machine in self._places()[step.target]:
                    printed[command] = self._perform_step(step, command, machine)
        return Printed(printed)

    def run(self, command, machine, check=True, seconds=programs.LIMIT):
        """Run a command of the pages on a machine, and return what it prints."""
        if command.startswith("REDISLOCK_URL="):
            return poll(lambda: self._invoke(command).exit_code == OK)
        if command.startswith("redis-server "):
            return self._start(command, machine, check)
        if command.startswith("export REDISCLI_AUTH="):
            self.password = command.partition("=")[2]
            return ""
        with_port = re.sub(r"redis-cli(?! -[ph] )", f"redis-cli -p {SERVER_PORT}", command)
        shell = self._shell(with_port, machine, stderr=subprocess.STDOUT)
        output, _ = shell.communicate("y\n", timeout=seconds)
        if check:
            assert shell.returncode == 0 or command.startswith("grep "), (command, output)
            assert not re.match(r"ERR|NO[A-Z]+ |WRONGPASS|AUTH failed|LOADING", output), (command, output)
        if command.endswith(" SHUTDOWN"):
            machine.processes[port_of(command)].wait(programs.LIMIT)
        if command.endswith(" REPLICAOF NO ONE"):
            self._promoted = machine
        return output

    def localize(self, text, machine, master=None):
        """Replace the addresses, ports and folders of the pages with those of the test."""
        hosts = {"1": master or self.master, "2": self.replica, "3": self._third}

        def replace(found):
            if found["host"]:
                return f"127.0.0.1{found['separator']}{hosts[found['host']].ports[found['its_port']]}"
            return str(machine.ports[found["port"]])

        address = r"10\.0\.0\.(?P<host>\d)(?P<separator>:| -p | )(?P<its_port>2?6379)"
        text = re.sub(rf"{address}|\b(?P<port>2?6379|6380)\b", replace, text)
        text = text.replace("bind 10.0.0.1 ", "bind ")
        return re.sub(r" (?=/etc/|/var/)", f" {machine.root}", text)

    def _perform_step(self, step, command, machine):
        if step.if_stopped and machine.runs(port_of(command)):
            return ""
        if step.kind == "stop":
            return self._stop(command, machine) if machine.runs() else ""
        if shows := {"wait": self._shows, "wait-for-values": self._shows_only}.get(step.kind):
            assert step.expected
            return poll(lambda: shows(command, machine, step.expected))
        if step.kind == "start-or-repair":
            repair_step = steps_of(step.linked_title)[step.linked_number - 1]
            return self._start_or_repair(command, machine, repair_step)
        assert step.kind in ("run", "run-with-fallback"), step
        output = self.run(command, machine)
        if step.kind == "run-with-fallback" and step.message in output:
            return self.run(step.commands[1], machine)
        return output

    def _start_or_repair(self, command, machine, repair_step):
        self.run(command, machine, check=False)
        if not machine.runs():
            self._perform_step(repair_step, repair_step.commands[0], machine)
            self.run(command, machine)
        return ""

    def _shows(self, command, machine, expected):
        assert machine.runs(port_of(command)), (machine.root / "log").read_text()
        output = self.run(command, machine, check=False)
        return all(re.search(rf"\b{re.escape(text)}\b", output) for text in expected)

    def _shows_only(self, command, machine, expected):
        field, *values = expected
        output = self.run(command, machine, check=False)
        if output.startswith("ERR unknown subcommand"):
            return True
        found = re.findall(rf"(?m)^{field}\n(.*)", output)
        assert found or not output.strip(), (command, output)
        return set(found) <= set(values)

    def _places(self):
        """Return the machines of a step, by the place in its marker."""
        return {
            "master": [self.master],
            "old-master": [self.master],
            "replica": [self.replica],
            "new-master": [self.replica],
            "both": [self.replica, self.master],
            "sentinels": self.sentinels,
            "one-sentinel": self.sentinels[:1],
        }

    def _shell(self, command, machine, **options):
        path = f"{machine.root / 'bin'}:{self._path}"
        variables = {"PATH": path, "REDISCLI_AUTH": self.password, "LD_PRELOAD": None}
        command = ["sh", "-c", self.localize(command, machine)]
        return programs.start(command, cwd=machine.root, **variables, **options)

    def _start(self, command, machine, check):
        port = port_of(command)
        assert not machine.runs(port)
        with (machine.root / "log").open("a") as log:
            machine.processes[port] = self._shell(f"exec {command}", machine, stdout=log, stderr=log)
        # An operator is slower than the start of a server with few data.
        ping = f"redis-cli -p {port} PING"
        poll(lambda: not machine.runs(port) or "PONG" in self.run(ping, machine, check=False))
        assert machine.runs(port) or not check, (machine.root / "log").read_text()
        return ""

    def _stop(self, command, machine):
        self.run(command, machine)
        machine.processes[SERVER_PORT].wait(programs.LIMIT)
        return ""

    def _invoke(self, command):
        command = self.localize(command, self.master).replace("admin-password", self.password)
        variable, _, *arguments = shlex.split(command)
        return invoke(*arguments, REDISLOCK_URL=variable.partition("=")[2])

    def _check_that_master_is_stopped(self):
        assert not self.master.runs()

    def _swap_roles(self):
        self.master, self.replica, self._promoted = self.replica, self.master, None

    def _write_sentinel_files(self):
        text = SENTINEL_CONF.replace("admin-password", self.password)
        for machine in self.sentinels:
            assert not machine.runs(SENTINEL_PORT)
            (machine.etc / "sentinel.conf").write_text(self.localize(text, machine, self._promoted))


class Printed(dict):
    """The output of each command of a procedure."""

    def by(self, word):
        [output] = [output for command, output in self.items() if word in command]
        return output


def bytes_to_remove(printed):
    """Return the largest `diff` that the check of the master's files has shown."""
    return max(map(int, re.findall(r"diff=(\d+)", printed.by("redis-check-aof"))))


def port_of(command):
    """Return the port of the pages that a command uses."""
    if "--sentinel" in command:
        return SENTINEL_PORT
    found = re.search(r" (?:-p|--port) (\d+)", command)
    return found[1] if found else SERVER_PORT
