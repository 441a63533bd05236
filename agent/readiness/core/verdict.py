"""Compare a starting task's ports with the baseline of the old tasks."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from skep.api.types.deploys.readiness import PortReport, PortState, ReadinessCheck, ReadinessReport

GRACE_S: Final = 30.0
"""How long a fault may last before it counts."""

# Longer than gunicorn's time-out for workers, so that the log shows where the worker hangs.
_SILENT_GRACE_S: Final = 60.0
_STARTUP_FACTOR: Final = 3
# A proxy answers so while its backend starts, and some servers while they load.
_WAITING_STATUSES: Final = (
    HTTPStatus.BAD_GATEWAY, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT,
)  # fmt: skip


def find_regression(
    check: ReadinessCheck, report: ReadinessReport, age_s: float
) -> PortReport | None:
    """Return a port at which clients would get less far than with the old tasks."""
    required = [
        old for old in (check.baseline.Ports if check.baseline else ()) if old.State.is_open
    ]
    regressions = [
        new for old in required if _is_worse((new := report.get_port(old.Port)).State, old.State)
    ]
    is_excused = not check.needs_all_ports and len(regressions) < len(required) and age_s >= GRACE_S
    if check.closed_wait_s is not None and age_s >= check.closed_wait_s:
        regressions = [port for port in regressions if not _is_only_closed(check, report, port)]
    return None if is_excused else next(iter(regressions), None)


def get_grace_s(check: ReadinessCheck, report: ReadinessReport, port: PortReport) -> float | None:
    """Return how long a regression may last; None if the program seems to be still starting."""
    baseline = check.baseline or ReadinessReport()
    if _is_only_closed(check, report, port) or port.Status in _WAITING_STATUSES:
        return None
    grace_s = _SILENT_GRACE_S if port.State is PortState.SILENT else GRACE_S
    return max(grace_s, _STARTUP_FACTOR * baseline.StartupSeconds)


def is_opening(check: ReadinessCheck, port: PortReport) -> bool:
    """Return whether a port is worth a wait: it is closed or silent, unlike in the old tasks."""
    is_usual = check.baseline is not None and port in check.baseline.Ports
    return port.State in (PortState.CLOSED, PortState.SILENT) and not is_usual


def _is_only_closed(check: ReadinessCheck, report: ReadinessReport, port: PortReport) -> bool:
    """Return whether a port is closed, and the task has opened no other port instead."""
    baseline = check.baseline or ReadinessReport()
    return port.State is PortState.CLOSED and {*report.OtherPorts} <= {*baseline.OtherPorts}


def _is_worse(new: PortState, old: PortState) -> bool:
    if new is PortState.LISTENS:  # no request was sent, for example because of a health check
        return False
    return new < (old if old >= PortState.SERVER_ERROR else min(old, PortState.SILENT))
