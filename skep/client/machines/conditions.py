"""Wait for a condition on one of several machines, and say why the wait is long."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final

from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.client.machines.plan import print_step
from skep.client.waiting import is_transient

QUIET_S: Final = 10.0
"""A shorter wait prints nothing."""

_POLL_S: Final = 1.0


class TimedOut(SkepError):
    """A condition did not come true in time. `reason` is the message without the name."""

    def __init__(self, name: str, reason: str) -> None:
        super().__init__(f"{name}: {reason}")
        self.reason = reason


def wait_until(
    name: str,
    explain: Callable[[], str],
    timeout_s: float,
    now_s: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Wait until `explain` gives no more reason to wait. A transient error counts as a reason.

    Errors:  TimedOut; any other error of `explain`.
    """
    started_s, shown = now_s(), ""
    while True:
        try:
            reason = explain()
        except SkepError as error:
            is_outdated = ErrorReason.OUT_OF_SEQUENCE in parse_error_message(error.message)
            if not is_transient(error) and not is_outdated:
                raise
            reason = error.message
        if not reason:
            return
        elapsed_s = now_s() - started_s
        if elapsed_s >= timeout_s:
            raise TimedOut(name, f"after {timeout_s:g} s, {reason}")
        if elapsed_s >= QUIET_S and reason != shown:
            print_step(name, f"waiting: {reason}")
            shown = reason
        sleep(_POLL_S)
