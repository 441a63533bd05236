"""Follow a deploy's services from one status to the next, and choose the events for a log."""

from __future__ import annotations

import re
from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from skep.api.labels.table.rollouts import ROLLOUT_BAKE
from skep.api.types.stacks import DeployState, ServiceState, StackServiceStatus, StackStatus

READY, ROLLED_BACK, REMOVED = "ready", "rolled back", "removed"
DONE_STATES = (READY, ROLLED_BACK, REMOVED)
FAILURE_STATES = ("failed", "crashing", "halted", "superseded")

_BACKING_UP = "backing up"
_SLOW_S = 45.0
"""A log explains a service that takes this long. A task without a node fails its deploy sooner."""
_ROLLOUT_STEP = re.compile(r"step \d+/\d+ \(\d+ %\)")


class ServiceRow(Struct, frozen=True, kw_only=True):
    """A service that a deploy changes.

    detail:   what the service waits for. It is "" for a failure, which the result explains.
    since_s:  when it entered its state, counted from the start of the wait.
    """

    name: str
    tasks: str
    state: str
    detail: str = ""
    since_s: float = 0.0


def format_elapsed(elapsed_s: float) -> str:
    """Format a duration as minutes and seconds, such as `1:05`."""
    return "{}:{:02}".format(*divmod(int(elapsed_s), 60))


class DeployTracker:
    """Keeps a row for each service, since the status of a finished deploy no longer names them."""

    def __init__(self) -> None:
        self.rows: dict[str, ServiceRow] = {}
        self._phase = ""
        self._is_rolling_back = False
        self._logged: set[str] = set()
        self._explained_s: dict[str, float] = {}

    def update(self, status: StackStatus, elapsed_s: float) -> list[str]:
        """Take the newest status, and return the lines that a log has not shown yet."""
        assert status.Revision is not None
        state, phase = status.Revision.State, status.Revision.phase or ""
        events = []
        if state in (DeployState.ROLLING_BACK, DeployState.ROLLED_BACK):
            events += [] if self._is_rolling_back or state.is_final else ["rolling back"]
            self._is_rolling_back = True
        elif state is DeployState.DEPLOYING and phase and phase != self._phase:
            events.append(f"phase {phase}")
        self._phase = phase
        for current in [*self._build_rows(status, state)]:
            previous = self.rows.get(current.name)
            is_same = previous is not None and previous.state == current.state
            row = replace(current, since_s=previous.since_s if previous and is_same else elapsed_s)
            self.rows[row.name] = row
            line = self._describe(row, elapsed_s)
            if line and line not in self._logged:
                self._logged.add(line)
                self._explained_s[row.name] = elapsed_s
                events.append(line)
        return [f"[{format_elapsed(elapsed_s)}] {event}" for event in events]

    def _build_rows(self, status: StackStatus, state: DeployState) -> Iterator[ServiceRow]:
        services = {service.Name: service for service in status.Services}
        for name in sorted({*self.rows, *(s.Name for s in status.Services if s.State)}):
            service = services.get(name)
            if service is None:
                yield ServiceRow(name=name, tasks="-", state=REMOVED)
            elif service.State:
                yield self._build_row(service, service.State)
            elif state in (DeployState.DEPLOYED, DeployState.ROLLED_BACK) or (
                self.rows[name].state == _BACKING_UP  # the deploy does not change this service
            ):
                yield self._build_row(service, ServiceState.READY)

    def _build_row(self, service: StackServiceStatus, state: ServiceState) -> ServiceRow:
        text = state.replace("_", " ")
        return ServiceRow(
            name=service.Name,
            tasks=_count_tasks(service),
            state=ROLLED_BACK if text == READY and self._is_rolling_back else text,
            detail="" if text in (READY, *FAILURE_STATES) else service.Message,
        )

    def _describe(self, row: ServiceRow, elapsed_s: float) -> str:
        """Return a service's line for a log; "" while it is starting at a normal pace."""
        if row.state in (*DONE_STATES, *FAILURE_STATES, _BACKING_UP):
            return f"{row.name}: {row.state}"
        quiet_s = elapsed_s - max(row.since_s, self._explained_s.get(row.name, 0.0))
        if step := _ROLLOUT_STEP.match(row.detail):
            if row.state == "paused":
                return f"{row.name}: paused at {step[0]}"
            line = f"{row.name}: rolling out at {step[0]}"
            if line not in self._logged or quiet_s < _SLOW_S:
                return line
            return _explain_slow_step(row, step[0])
        if quiet_s < _SLOW_S or row.detail.startswith("waits for the phase"):
            return ""
        return f"{row.name}: {row.detail or row.state}"


def _explain_slow_step(row: ServiceRow, step: str) -> str:
    if ": baking" in row.detail:
        return (
            f"{row.name}: keeps its old tasks for {ROLLOUT_BAKE.name}: "
            f"`skep rollout complete {row.name}` stops them now"
        )
    return (
        f"{row.name}: {step} waits for its tasks, its time, or enough requests: "
        f"see `skep rollout status {row.name}`"
    )


def _count_tasks(service: StackServiceStatus | None) -> str:
    if service is None or not (service.RunningTasks or service.DesiredTasks):
        return "-"
    return f"{service.RunningTasks}/{service.DesiredTasks}"
