"""Follow a deploy's services from one status to the next, and choose the events for a log."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import Struct
from msgspec.structs import replace

from skep.api.types.deploys.rollouts import RolloutProgress, RolloutWait
from skep.api.types.deploys.stacks import DeployState, ServiceState, StackServiceStatus, StackStatus
from skep.process.printable import sanitize_line

READY, ROLLED_BACK, REMOVED = "ready", "rolled back", "removed"
DONE_STATES = (READY, ROLLED_BACK, REMOVED)
FAILURE_STATES = ("failed", "crashing", "halted", "superseded")

_BACKING_UP, _PAUSED, _ROLLING_OUT, _WAITING = "backing up", "paused", "rolling out", "waiting"
_SLOW_S = 45.0
"""A log explains a service that takes this long. A task without a node fails its deploy sooner."""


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
    rollout: RolloutProgress | None = None


def format_elapsed(elapsed_s: float) -> str:
    """Format a duration as minutes and seconds, such as `1:05`."""
    return "{}:{:02}".format(*divmod(int(elapsed_s), 60))


class DeployTracker:
    """Keeps a row for each service, since the status of a finished deploy no longer names them."""

    def __init__(self) -> None:
        self.rows: dict[str, ServiceRow] = {}
        self._is_rolling_back = False
        self._has_taken_notes = False
        self._logged: set[tuple[str, str]] = set()
        self._explained_s: dict[str, float] = {}

    def update(self, status: StackStatus, elapsed_s: float) -> list[str]:
        """Take the newest status, and return the lines that a log has not shown yet."""
        assert status.Revision is not None
        state, events = status.Revision.State, []
        if state in (DeployState.ROLLING_BACK, DeployState.ROLLED_BACK):
            events += [] if self._is_rolling_back or state.is_final else ["rolling back"]
            self._is_rolling_back = True
        rows = [*self._build_rows(status, state)]
        for row in rows:
            previous = self.rows.get(row.name)
            since_s = previous.since_s if previous and previous.state == row.state else elapsed_s
            self.rows[row.name] = replace(row, since_s=since_s)
        for name in (row.name for row in rows):
            for key, event in [*self._list_events(self.rows[name], elapsed_s)]:
                if (name, key) not in self._logged:
                    self._logged.add((name, key))
                    self._explained_s[name] = elapsed_s
                    events.append(f"{name}: {event}")
        return [f"[{format_elapsed(elapsed_s)}] {event}" for event in events]

    def take_notes(self, status: StackStatus, elapsed_s: float) -> list[str]:
        """Return the services' notes that have not been shown yet."""
        notes = [(s.Name, note) for s in status.Services for note in s.Notes or ()]
        new = [note for note in notes if note not in self._logged]
        self._logged.update(new)
        # A wait that joins a deploy, as after a promotion, finds notes of unknown age.
        time = format_elapsed(elapsed_s) if self._has_taken_notes else "earlier"
        self._has_taken_notes = True
        return [f"[{time}] {name}: {sanitize_line(text)}" for name, text in new]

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
        text, rollout = state.replace("_", " "), service.Rollout or None
        detail = _describe_rollout(service.Name, rollout) if rollout else service.Message
        goes_back = self._is_rolling_back and not service.IsUpgraded
        return ServiceRow(
            name=service.Name,
            tasks=_count_tasks(service),
            state=ROLLED_BACK if text == READY and goes_back else text,
            detail="" if text in (READY, *FAILURE_STATES) else with_probe(detail, service),
            rollout=rollout,
        )

    def _list_events(self, row: ServiceRow, elapsed_s: float) -> Iterator[tuple[str, str]]:
        """Yield a service's lines for a log, each after the key by which it is logged only once."""
        if row.state in (*DONE_STATES, *FAILURE_STATES, _BACKING_UP):
            yield row.state, row.state
            return
        is_slow = elapsed_s - max(row.since_s, self._explained_s.get(row.name, 0.0)) >= _SLOW_S
        if (rollout := row.rollout) is not None:
            step = _name_step(rollout)
            event = f"{'paused' if row.state == _PAUSED else 'rolling out'} at {step}"
            yield event, event
            # A step's wait for requests or for another service begins only when its time is over.
            is_overdue = rollout.WaitsFor in (RolloutWait.REQUESTS, RolloutWait.RELEASE)
            if row.state != _PAUSED and (is_slow or is_overdue):
                yield (f"{step} {rollout.WaitsFor}" if is_overdue else row.detail), row.detail
            return
        is_rollout = row.state in (_PAUSED, _ROLLING_OUT)  # of a manager before 0.6.0
        if is_rollout or (is_slow and not self._waits_for_deploy(row)):
            yield row.detail, row.detail or row.state

    def _waits_for_deploy(self, row: ServiceRow) -> bool:
        """Return whether a service waits while another works. That service explains the wait."""
        states = {other.state for other in self.rows.values()}
        return row.state == _WAITING and bool(states - {_WAITING, *DONE_STATES})


def _name_step(rollout: RolloutProgress) -> str:
    return f"step {rollout.Step}/{rollout.StepCount} ({rollout.Share} %)"


def _describe_rollout(service: str, rollout: RolloutProgress) -> str:
    remedy = ""
    if rollout.WaitsFor == RolloutWait.BAKE:
        remedy = f": `skep rollout complete {service}` stops them now"
    elif rollout.WaitsFor == RolloutWait.REQUESTS:
        verb = "complete" if rollout.Step == rollout.StepCount else "promote"
        remedy = f": `skep rollout {verb} {service}` goes on without them"
    return f"{_name_step(rollout)} {rollout.Message}{remedy}"


def with_probe(message: str, service: StackServiceStatus) -> str:
    """Add the output of the health check for which a service waits to a message."""
    if not service.HealthOutput:
        return message
    return f"{message}; its health check fails: {sanitize_line(service.HealthOutput)}"


def _count_tasks(service: StackServiceStatus | None) -> str:
    if service is None or not (service.RunningTasks or service.DesiredTasks):
        return "-"
    return f"{service.RunningTasks}/{service.DesiredTasks}"
