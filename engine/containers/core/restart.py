"""Restart policies: whether and when an exited container is restarted.

Source: Docker's documentation of --restart, and its observed back-off: 100 ms, doubling up to a
        minute, and reset after ten seconds of uptime.
"""

from __future__ import annotations

from skep.api.errors import InvalidArgument
from skep.api.types.containers import RestartPolicy
from skep.process.backoff import Backoff
from skep.process.times import SECOND_NS

_BACKOFF = Backoff(initial_s=0.1, max_s=60.0)
_RESET_AFTER_NS = 10 * SECOND_NS
_POLICY_NAMES = frozenset({"", "no", "always", "unless-stopped", "on-failure"})


def check(policy: RestartPolicy, *, auto_remove: bool) -> None:
    """Reject an invalid policy. Errors: InvalidArgument."""
    if policy.Name not in _POLICY_NAMES:
        raise InvalidArgument(
            f"invalid restart policy: unknown policy '{policy.Name}'; use one of 'no', 'always', "
            "'on-failure', or 'unless-stopped'"
        )
    if policy.MaximumRetryCount < 0:
        raise InvalidArgument("invalid restart policy: maximum retry count cannot be negative")
    if policy.MaximumRetryCount and policy.Name != "on-failure":
        raise InvalidArgument(
            "invalid restart policy: maximum retry count can only be used with 'on-failure'"
        )
    if auto_remove and policy.Name not in {"", "no"}:
        raise InvalidArgument("can't create 'AutoRemove' container with restart policy")


def should_restart(
    policy: RestartPolicy, *, exit_code: int, failures: int, stop_requested: bool
) -> bool:
    """Return whether to restart after an exit; `failures` includes this exit."""
    if stop_requested:
        return False
    match policy.Name:
        case "always" | "unless-stopped":
            return True
        case "on-failure":
            limit = policy.MaximumRetryCount
            return exit_code != 0 and (limit == 0 or failures <= limit)
        case _:
            return False


def should_restart_at_boot(
    policy: RestartPolicy, *, exit_code: int, failures: int, stop_requested: bool
) -> bool:
    """Return whether to start an exited container at daemon startup.

    The policy `always` starts it even if the user had stopped it.
    """
    stays_stopped = stop_requested and policy.Name != "always"
    return should_restart(
        policy, exit_code=exit_code, failures=failures, stop_requested=stays_stopped
    )


def back_off_s(attempt: int) -> float:
    """Return the exponential back-off before a restart; `attempt` counts from 0."""
    return _BACKOFF.delay_s(attempt + 1)


def resets_back_off(uptime_ns: int) -> bool:
    """Return whether a container ran long enough to reset its back-off."""
    return uptime_ns >= _RESET_AFTER_NS
