"""Wait for an operation's result, with progress and --timeout, across leader changes."""

from __future__ import annotations

import argparse
import time
from collections.abc import Callable
from typing import Protocol

from skep.api.errors import SkepError, Unavailable
from skep.client.connection.api_client import ErrorResponse, limit_request_timeout
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import OutputOptions
from skep.client.output.progress import Progress
from skep.process.times import parse_duration_ns

Poll = Callable[[Progress], ExitCode | None]
"""A callback that shows the operation's progress, and returns an exit code once it has ended."""

_POLL_S = 0.5
_EAGER_POLL_S = 0.1
_EAGER_PERIOD_S = 10.0
_MIN_REQUEST_TIMEOUT_S = 5.0
_MAX_OUTAGE_S = 120.0
"""How long to keep retrying an unresponsive daemon when --timeout is not set."""
_RECOVERY_TIMEOUT_S = 30.0
# The managers report an outage for this long after its last failed request.
_ERROR_MEMORY_S = 15.0


class RecoveryPeriod:
    """The time for which an outage must last to fail a command whose change is complete.

    A client may restart after its database's update.
    """

    def __init__(self) -> None:
        self._deadline_s: float | None = None

    def has_ended(self) -> bool:
        """Return whether an outage that is still reported has outlasted the period.

        The first call begins it.
        """
        if self._deadline_s is None:
            self._deadline_s = time.monotonic() + _RECOVERY_TIMEOUT_S + _ERROR_MEMORY_S
        return time.monotonic() >= self._deadline_s


class TimedOptions(OutputOptions, Protocol):
    """The options of a command that has --timeout."""

    @property
    def timeout(self) -> float | None:
        """The longest wait in seconds, or None."""


def add_timeout_flag(
    parser: argparse.ArgumentParser,
    help_text: str = "wait at most this long, such as 90s or 5m; then exit with 4",
) -> None:
    """Add --timeout. `args.timeout` is in seconds, and None without the flag."""
    parser.add_argument("--timeout", type=parse_seconds, metavar="DURATION", help=help_text)


def add_detach_flag(parser: argparse.ArgumentParser, help_text: str) -> None:
    """Add -d and --detach, also in docker's spellings `--detach=true` and `--detach=false`."""
    parser.add_argument("-d", "--detach", action="store_true", help=help_text)
    for flag, action in (("--detach=true", "store_true"), ("--detach=false", "store_false")):
        parser.add_argument(
            flag, dest="detach", action=action, default=False, help=argparse.SUPPRESS
        )


def parse_seconds(text: str) -> float:
    """Parse a positive duration; a bare number means seconds. Errors: ArgumentTypeError."""
    duration_ns = parse_duration_ns(f"{text}s" if text.isdecimal() else text)
    if not duration_ns:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write 90s, 5m or 1h30m")
    return duration_ns / 1e9


def is_transient(error: SkepError) -> bool:
    """Return whether an error is retryable: a lost connection, a restart, or a leader change."""
    if isinstance(error, ErrorResponse):
        return error.http_status >= 500 and error.http_status != 501
    return isinstance(error, Unavailable)


def wait(args: TimedOptions, poll: Poll, *, on_timeout: str, is_eager: bool = False) -> ExitCode:
    """Call `poll` until it returns an exit code.

    on_timeout: a message, shown on a timeout or Ctrl-C, that says which work is still running.
    is_eager:   a poll is cheap, and the work may take only seconds, so poll more often at first.
    """
    progress = Progress(args)
    try:
        return _poll_until_done(poll, progress, args.timeout, on_timeout, is_eager=is_eager)
    except KeyboardInterrupt:
        progress.warn(f"interrupted; {on_timeout}")
        raise
    finally:
        progress.finish()


def _poll_until_done(
    poll: Poll, progress: Progress, timeout_s: float | None, on_timeout: str, *, is_eager: bool
) -> ExitCode:
    started_s = last_response_s = time.monotonic()
    is_unreachable = False
    while True:
        remaining_s = (timeout_s or float("inf")) - (time.monotonic() - started_s)
        try:
            with limit_request_timeout(max(remaining_s, _MIN_REQUEST_TIMEOUT_S)):
                if (exit_code := poll(progress)) is not None:
                    return exit_code
            if is_unreachable:  # an unchanged state prints nothing, so the error would seem to last
                progress.warn("the daemon answers again; still waiting")
            is_unreachable, last_response_s = False, time.monotonic()
        except SkepError as error:
            if not is_transient(error):
                progress.warn(error.message)
                return ExitCode.UNKNOWN
            is_unreachable = True
            progress.warn(f"{error.message}; trying again")
        now_s = time.monotonic()
        if timeout_s is None and is_unreachable and now_s - last_response_s > _MAX_OUTAGE_S:
            progress.warn(f"no answer for {_MAX_OUTAGE_S:g} s")
            return ExitCode.UNKNOWN
        if timeout_s is not None and now_s - started_s >= timeout_s:
            progress.warn(f"no result after {timeout_s:g} s; {on_timeout}")
            return ExitCode.UNKNOWN if is_unreachable else ExitCode.TIMED_OUT
        progress.show_elapsed(now_s - started_s)
        is_early = is_eager and not is_unreachable and now_s - started_s < _EAGER_PERIOD_S
        time.sleep(_EAGER_POLL_S if is_early else _POLL_S)
