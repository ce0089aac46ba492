"""`ServiceUser`, a Locust user that withdraws money through a web service."""

import contextlib
import functools
import time
from collections.abc import Iterator, Mapping
from fractions import Fraction
from http import HTTPStatus
from typing import Any, ClassVar, Final
from urllib.parse import quote, urlencode

import requests
import urllib3
from locust import FastHttpUser, task
from locust.env import Environment
from locust.runners import WorkerRunner

import redislock
from redislock.locust._checked_accounts import AccountSet, Balances
from redislock.locust._events import follow_runs, listen_once
from redislock.locust._run import run_of
from redislock.locust._workload import (
    AMOUNT_JITTER,
    INIT_BALANCE,
    USER_ID,
    WITHDRAW_AMOUNT,
    Argument,
    Workload,
)

WITHDRAW_PATH: Final = Argument("withdraw_path", "/withdraw_lua", "POST: withdraws")
BALANCE_PATH: Final = Argument("balance_path", "/balance", "GET: returns the balance")
INIT_PATH: Final = Argument("init_path", "/init", "POST: sets a balance")
USER_FIELD: Final = Argument("user_field", "userId", "Field with the user")
AMOUNT_FIELD: Final = Argument("amount_field", "amount", "Field with the amount")
BALANCE_FIELD: Final = Argument("balance_field", "balance", "Field with the balance")
SEND_AS: Final = Argument("send_as", "json", "json or query: where the fields of POST requests are")
REFUSED_CODES: Final = Argument("refused_codes", "409", "Status codes of a refused withdrawal")
ARGUMENTS: Final = (
    *(WITHDRAW_PATH, BALANCE_PATH, INIT_PATH, USER_FIELD, AMOUNT_FIELD, BALANCE_FIELD, SEND_AS),
    *(REFUSED_CODES, USER_ID, WITHDRAW_AMOUNT, AMOUNT_JITTER, INIT_BALANCE),
)


def base_url(environment: Environment) -> str:
    """Return the URL to which the paths are appended."""
    return str(environment.host).rstrip("/")


def make_request(
    environment: Environment, path: Argument, user: str, fields: Mapping[str, Any], *, in_query: bool = False
) -> tuple[str, dict[str, Any] | None]:
    """Return the path of a request, with its query, and its JSON."""
    text = path.text(environment)
    if "{user}" not in text:
        fields = {USER_FIELD.text(environment): user, **fields}
    text = text.replace("{user}", quote(user, safe=""))
    if in_query or SEND_AS.text(environment) == "query":
        return f"{text}?{urlencode(fields)}" if fields else text, None
    return text, dict(fields)


class Service(Balances, contextlib.AbstractContextManager[Balances]):
    """The accounts of the service, for the consistency check."""

    def __init__(self, environment: Environment, user_class: type[FastHttpUser]) -> None:
        self.environment = environment
        self.user_class = user_class

    def __exit__(self, *_: object) -> None:
        """There is no connection to close."""

    def create(self, user: str, balance: int) -> None:
        if self.balance(user) is None:
            self.init(user, balance)

    def init(self, user: str, balance: int) -> None:
        fields = {BALANCE_FIELD.text(self.environment): balance}
        self.send("POST", *make_request(self.environment, INIT_PATH, user, fields))

    def balance(self, user: str) -> int | None:
        response = self.send("GET", *make_request(self.environment, BALANCE_PATH, user, {}, in_query=True))
        if response is None:
            return None
        try:
            found = response.json()
            if isinstance(found, dict):
                found = found[BALANCE_FIELD.text(self.environment)]
            balance = Fraction(str(found))  # exact, also for 100.0 and "100"
            if balance.denominator == 1:
                return int(balance)
        except (KeyError, TypeError, ValueError):
            pass
        raise redislock.Error(f"{response.url} returned no integer balance: {response.text[:200]}")

    def send(self, method: str, path: str, json: Any) -> requests.Response | None:
        """Send a request. Return None if the account does not exist."""
        url = f"{base_url(self.environment)}{path}"
        try:
            response = requests.request(
                method,
                url,
                json=json,
                headers=self.user_class.default_headers,
                timeout=self.user_class.network_timeout,
                verify=not self.user_class.insecure,
            )
        except requests.RequestException as error:
            raise redislock.ConnectionError(str(error)) from None
        if response.status_code == HTTPStatus.NOT_FOUND and method == "GET":
            return None
        if not response.ok:
            raise redislock.Error(f"{method} {url}: {response.status_code} {response.text[:200]}")
        return response


class ServiceUser(FastHttpUser):
    """A user that withdraws from one account of the web service at ``--host``, without a pause.

    Defining a subclass adds the arguments that describe the requests to the command ``locust``; ``--help``
    lists them. Each run ends with a consistency check, and with exit code 1 if money was lost.

    Locust's class attributes `default_headers`, `network_timeout` (here 10 seconds) and `insecure` also apply
    to the requests of the check. Certificates are only verified with ``insecure = False``.
    """

    abstract = True
    connection_timeout = network_timeout = 10.0
    _next_check: ClassVar[float] = 0.0

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        listen_once(ARGUMENTS, _on_init)

    def __init__(self, environment: Environment) -> None:
        self.host = base_url(environment)
        super().__init__(environment)
        self._work = Workload.of(self.environment)
        self._refused_codes = parse_codes(self.environment)

    @task
    def withdraw(self) -> None:
        """Send one withdrawal, and count it for the consistency check."""
        amount, status, seconds = self._work.draw(), "stopped", None
        fields = {AMOUNT_FIELD.text(self.environment): amount}
        path, json = make_request(self.environment, WITHDRAW_PATH, self._work.user, fields)
        name = WITHDRAW_PATH.text(self.environment)
        try:
            with self.client.post(
                path,
                name=name,
                json=json,
                headers=dict(self.default_headers or {}),
                allow_redirects=False,
                catch_response=True,
            ) as response:
                status = self._status_of(response.status_code)
                if status == "ok":
                    seconds = response.request_meta["response_time"] / 1000
                    response.success()
                elif status == "insufficient":
                    response.request_meta["response_time"] = None  # it would make the service look fast
                    response.success()
                    self._find_out_whether_empty(amount)
                else:
                    code = response.status_code
                    response.failure(f"status code {code}" if code else str(response.error))
        finally:
            self._record(name, status, seconds, amount)

    def _find_out_whether_empty(self, amount: int) -> None:
        """Compare the balance with a refused amount, at most once per second."""
        if time.monotonic() < ServiceUser._next_check:
            return
        ServiceUser._next_check = time.monotonic() + 1
        with contextlib.suppress(redislock.Error):
            if (Service(self.environment, type(self)).balance(self._work.user) or 0) < amount:
                run_of(self.environment).recorder.add_empty(self._work.user)

    def _status_of(self, code: int) -> str:
        if HTTPStatus.OK <= code < HTTPStatus.MULTIPLE_CHOICES:
            return "ok"
        if code in self._refused_codes:
            return "insufficient"
        if code == HTTPStatus.SERVICE_UNAVAILABLE:
            return "error"
        # Without a response, the code is 0.
        return "unknown" if code == 0 or code >= HTTPStatus.INTERNAL_SERVER_ERROR else "error"

    def _record(self, name: str, status: str, seconds: float | None, amount: int) -> None:
        """Count the withdrawal for the consistency check."""
        recorder = run_of(self.environment).recorder
        recorder.count(name, status, seconds)
        money = recorder.money(type(self).__name__, self._work.user)
        if status == "ok":
            money.ok += amount
        elif status in ("unknown", "stopped"):
            money.unknown += amount
            money.unknown_count += 1


def parse_codes(environment: Environment, form: Mapping[str, str] | None = None) -> set[int]:
    text = REFUSED_CODES.text(environment, form)
    try:
        return {int(code) for code in text.split(",") if code}
    except ValueError:
        raise redislock.ConfigurationError(
            f"{REFUSED_CODES.shown} must be status codes like 409,422, not {text!r}"
        ) from None


def find_error(environment: Environment, form: Mapping[str, str] | None) -> str | None:
    """Return an error message if an argument is invalid."""
    host = environment.host if form is None else form.get("host")
    try:
        Workload.of(environment, form)
        parse_codes(environment, form)
    except redislock.ConfigurationError as error:
        return str(error)
    if (send_as := SEND_AS.text(environment, form)) not in ("json", "query"):
        return f"{SEND_AS.shown} must be json or query, not {send_as!r}"
    for argument in (WITHDRAW_PATH, BALANCE_PATH, INIT_PATH):
        if not (path := argument.text(environment, form)).startswith("/"):
            return f"{argument.shown} must begin with /, not {path!r}"
    if host is None and (environment.web_ui or isinstance(environment.runner, WorkerRunner)):
        return None  # the form of the web UI, or the master, names it
    if not (host or "").startswith(("http://", "https://")):
        return f"--host must be the URL of the service, like http://localhost:8000, not {host!r}"
    return None


def _service_classes(environment: Environment) -> list[type[ServiceUser]]:
    return [user_class for user_class in environment.user_classes if issubclass(user_class, ServiceUser)]


def _make_account_sets(environment: Environment) -> Iterator[AccountSet]:
    accounts = Workload.of(environment).accounts()
    for user_class in _service_classes(environment):
        make_client = functools.partial(Service, environment, user_class)
        yield AccountSet(user_class.__name__, accounts, make_client, history_limit=0)


def _on_init(environment: Environment, **_: object) -> None:
    if classes := _service_classes(environment):
        if any(user_class.insecure for user_class in classes):
            urllib3.disable_warnings(urllib3.exceptions.InsecureRequestWarning)
        timeout = max(user_class.network_timeout for user_class in classes)
        environment.stop_timeout = environment.stop_timeout or timeout  # let withdrawals finish at the end
        follow_runs(environment, _make_account_sets, find_error)
