"""Listeners for Locust's events. They check the settings, start and end runs, and set the exit code."""

from __future__ import annotations

import sys
from functools import cache, partial
from typing import TYPE_CHECKING, Any

import gevent
import locust
from locust.env import Environment
from locust.stats import console_logger

import redislock
from redislock._base.options import DEFAULT_HISTORY
from redislock.locust import _web as web
from redislock.locust._checked_accounts import AccountSet
from redislock.locust._ctrl_c import interrupt_only_main_greenlet
from redislock.locust._functions import redirect_functions, use_classes
from redislock.locust._greenlets import use_client
from redislock.locust._hosts import check_host, default_url
from redislock.locust._ramp_up import start_no_users_after_stop
from redislock.locust._report import extend_reports, keep_two_digits, update_report_file
from redislock.locust._run import Run, missed_start, run_of
from redislock.locust._user import redislock_classes
from redislock.locust._workload import Argument, Workload

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping


def listen() -> None:
    """Add the listeners of this package. Called once, when the package is imported."""
    locust.events.init.add_listener(_on_init)  # type: ignore[no-untyped-call]
    redirect_functions()
    _follow_runners()
    _protect_web_uis()
    extend_reports()
    keep_two_digits()
    interrupt_only_main_greenlet()  # not at `init`, where it could replace a locustfile's handler


@cache
def listen_once(arguments: tuple[Argument, ...], on_init: Callable[..., None]) -> None:
    """Add the arguments and the listener of `init` that a kind of user needs, once for all its classes."""
    events: Any = locust.events  # Locust's events have no types
    for argument in arguments:
        events.init_command_line_parser.add_listener(argument.add_to)
    events.init.add_listener(on_init)


def _follow_runners() -> None:
    """Also follow the runs of programs that use Locust as a library. They need not fire the event `init`."""
    create = Environment._create_runner  # noqa: SLF001  # Locust has no event for this

    def create_runner(environment: Environment, *args: Any, **kwargs: Any) -> Any:
        use_classes(environment)  # now, because `init` may have older listeners
        runner = create(environment, *args, **kwargs)
        runner.start = _outside_users(environment, runner.start)
        runner.stop = _outside_users(environment, runner.stop)
        environment.events.test_start.add_listener(partial(_on_init, started=True))  # type: ignore[no-untyped-call]
        if missed_start(environment):
            _on_init(environment)
        return runner

    Environment._create_runner = create_runner  # type: ignore[method-assign,assignment]  # noqa: SLF001


def _outside_users(environment: Environment, method: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a method of a runner. Its listeners belong to no user, even if a user calls it."""

    def call(*args: Any, **kwargs: Any) -> Any:
        use_classes(environment)  # a program may have several environments
        with use_client(None):
            return method(*args, **kwargs)

    return call


def _protect_web_uis() -> None:
    """Also refuse requests from other sites if a program does not fire the event `init`."""
    create = Environment.create_web_ui

    def create_web_ui(environment: Environment, *args: Any, **kwargs: Any) -> Any:
        ui = create(environment, *args, **kwargs)
        if any(redislock_classes(environment)):
            web.protect(environment)
        return ui

    Environment.create_web_ui = create_web_ui  # type: ignore[method-assign,assignment]


def _on_init(environment: Environment, *, started: bool = False, **_: object) -> None:
    use_classes(environment)
    if run_of(environment).registered or not any(redislock_classes(environment)):
        return
    follow_runs(environment, _make_account_sets, find_error, started=started)
    if started or environment.host:
        return
    for user_class in redislock_classes(environment):
        user_class.host = user_class.host or default_url()  # so that Locust shows it


def follow_runs(
    environment: Environment,
    make_account_sets: Callable[[Environment], Iterable[AccountSet]],
    find_error: Callable[[Environment, Mapping[str, str] | None], str | None],
    *,
    started: bool = False,
) -> None:
    """Record each run of an environment, and check the accounts at its end.

    If `find_error` returns a message, the process ends. It is also called with each form of the web UI.
    `started` says that Locust is already firing `test_start`.
    """
    # gevent's clock is outdated after the imports, and Locust uses it for --run-time.
    gevent.get_hub().loop.update_now()
    if message := find_error(environment, None):
        sys.stderr.write(f"redislock: {message}\n")
        sys.exit(2)
    run, events = run_of(environment), environment.events
    run.register()
    # Without the web UI, the command `locust` prints its own tables at its end. Ours must follow them.
    print_at_exit = not started and getattr(environment.parsed_options, "headless", False)

    def begin() -> None:
        run.begin(make_account_sets(environment))

    def reset_after_ramp_up() -> None:
        # Locust fires its event reset_stats only for the button.
        if environment.reset_stats and not run.stopped:
            run.reset()

    on = partial(_add_listener, environment)
    on(events.test_start, begin)
    on(events.reset_stats, run.reset)
    on(events.spawning_complete, reset_after_ramp_up)
    on(events.test_stopping, run.note_stop_time)
    on(events.test_stop, run.close_and_check)
    if not print_at_exit:
        on(events.test_stop, run.print_results)
    on(events.quit, run.print_results)
    events.quitting.add_listener(_on_quitting)  # type: ignore[no-untyped-call]
    _keep_failure(events.quitting, run)
    _keep_failure(events.quit, run)
    start_no_users_after_stop(environment, run)  # last, because Locust fires `quitting` in reverse order
    if started or missed_start(environment):
        begin()
    if environment.web_ui is not None and not started:  # Flask accepts no routes after its first request
        web.extend(environment, run, partial(find_error, environment))


def _keep_failure(event: Any, run: Run) -> None:
    """Let no listener of this event give a failed run the exit code 0, whenever it was added."""
    fire = event.fire

    def fire_and_keep_failure(**arguments: Any) -> None:
        try:
            fire(**arguments)
        except SystemExit as request:  # the remaining listeners were skipped
            run.stop_before_exit()
            run.print_results()
            if run.failed and not request.code:
                sys.exit(1)
            raise
        if run.failed:
            run.mark_failed()

    event.fire = fire_and_keep_failure


def _add_listener(own: Environment, event: Any, action: Callable[[], None]) -> None:
    def listener(environment: Environment = own, **_: object) -> None:
        if environment is own:  # several environments may share their events
            action()

    event.add_listener(listener)


def find_error(environment: Environment, form: Mapping[str, str] | None = None) -> str | None:
    """Return an error message if a URL, an argument or an environment variable is invalid, else None.

    `form` contains the values from the web UI, which take precedence.
    """
    host = environment.host if form is None else form.get("host") or environment.host
    try:
        check_host(host)
        if host:
            redislock.Client(host, prefix="", max_retries=0).close()  # checks only the host
    except redislock.ConfigurationError as error:
        return f"--host: {error}"
    try:
        Workload.of(environment, form)
        for user_class in redislock_classes(environment):
            user_class.check_settings(environment)
    except (TypeError, ValueError) as error:  # ConfigurationError is a ValueError
        return str(error)
    return None


def _print_places(environment: Environment) -> None:
    """Print the server and the key prefix, so that the accounts are found after the run."""
    places: dict[tuple[str, str], None] = {}
    for user_class in redislock_classes(environment):
        with user_class.make_client(environment) as client:
            places[client.url, user_class.key_prefix(environment)] = None
    for url, prefix in places:
        console_logger.info("redislock: server %s, key prefix %s", url, prefix or "(none)")


def _make_account_sets(environment: Environment) -> Iterator[AccountSet]:
    _print_places(environment)
    for user_class in redislock_classes(environment):
        accounts = {str(user): balance for user, balance in user_class.accounts(environment).items()}
        make_client = partial(user_class.make_client, environment)
        limit = user_class.client_options.get("history_limit")
        limit = DEFAULT_HISTORY if limit is None else limit
        floor = user_class.client_options.get("floor") or 0
        yield AccountSet(user_class.__name__, accounts, make_client, limit, floor)


def _on_quitting(environment: Environment, **_: object) -> None:
    run = run_of(environment)
    run.stop_before_exit()
    run.choose_exit_code()
    if run.conclusion:  # never in a worker
        update_report_file(environment)
