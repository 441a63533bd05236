"""Repeat the probes of one member, and publish their results."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Final, Never

import structlog

from agent.replication.core.answers import ProbeAnswer, parse_lag_bytes
from engine.overlay.core.primaries import RoleSample
from skep.api.errors import SkepError
from skep.api.labels.row import Label
from skep.api.labels.table.replication import (
    REPLICATION_LAG,
    REPLICATION_PRIMARY,
    REPLICATION_SYNCED,
    MemberProbe,
)
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.data.replication import MemberRole, ReplicationStatus
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first, wait_forever

log = structlog.get_logger(__name__)

_REQUEST_INTERVAL_S: Final = 0.5
_COMMAND_INTERVAL_S: Final = 1.0
_LAG_INTERVAL_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class ReplicationEnv:
    """The way to probe a container, and the latest results of the node's members, by task id."""

    run_probe: Callable[[str, MemberProbe], Awaitable[ProbeAnswer]]
    clock: Clock
    roles: dict[str, RoleSample] = field(default_factory=dict)
    lag_bytes: dict[str, int] = field(default_factory=dict)


class RoleMonitor:
    """Probes one task. Each probe has its own loop, so that a slow one delays no other."""

    def __init__(
        self, env: ReplicationEnv, task: AssignedTask, on_change: Callable[[str], None]
    ) -> None:
        self.status = ReplicationStatus()
        self._env = env
        self._task = task
        self._on_change = on_change
        self._changed = Notifier()
        self._container_id = ""
        self._silent_labels: set[str] = set()

    async def watch(self, container_id: str) -> None:
        """Probe until cancelled. A failed probe never ends the task."""
        self._container_id = container_id
        try:
            await wait_first(self._watch_role(), self._watch_standby())
        finally:
            self._env.roles.pop(self._task.ID, None)

    async def wait_for_promotion(self) -> None:
        """Wait until the task next turns into the primary."""
        await self._changed.wait_for(lambda: self.status.Role is not MemberRole.PRIMARY)
        await self._changed.wait_for(lambda: self.status.Role is MemberRole.PRIMARY)

    def clear(self) -> None:
        """Withdraw the role of a task that stops."""
        self._set_status(ReplicationStatus())

    async def _watch_role(self) -> Never:
        clock = self._env.clock
        while True:
            role = MemberRole.UNKNOWN
            if (answer := await self._run(REPLICATION_PRIMARY)) is not None:
                role = MemberRole.PRIMARY if answer.has_passed else MemberRole.STANDBY
            self._env.roles[self._task.ID] = RoleSample(role, clock.now_s())
            if role is not self.status.Role:
                log.info("task.role_changed", task_id=self._task.ID, role=role)
                self._set_status(ReplicationStatus(role))
            await clock.sleep(self._get_interval_s(REPLICATION_PRIMARY))

    async def _watch_standby(self) -> Never:
        while True:
            await self._changed.wait_for(self._is_standby)
            await wait_first(
                self._changed.wait_for(lambda: not self._is_standby()),
                self._watch_sync(),
                self._watch_lag(),
            )

    async def _watch_sync(self) -> Never:
        while True:
            answer = await self._run(REPLICATION_SYNCED)
            is_synced = self._is_standby() and answer is not None and answer.has_passed
            self._set_status(ReplicationStatus(self.status.Role, is_synced))
            await self._env.clock.sleep(2 * self._get_interval_s(REPLICATION_SYNCED))

    async def _watch_lag(self) -> Never:
        lags = self._env.lag_bytes
        try:
            while True:
                if (lag_bytes := parse_lag_bytes(await self._run(REPLICATION_LAG))) is None:
                    lags.pop(self._task.ID, None)
                else:
                    lags[self._task.ID] = lag_bytes
                await self._env.clock.sleep(_LAG_INTERVAL_S)
        finally:
            lags.pop(self._task.ID, None)

    async def _run(self, label: Label[MemberProbe | None]) -> ProbeAnswer | None:
        """Return a probe's answer, or None if it gets none. Without the label, wait forever."""
        if (probe := label.read(self._task.ServiceLabels)) is None:
            await wait_forever()
        try:
            answer = await self._env.run_probe(self._container_id, probe)
        except Exception as error:  # the runner would fail the task
            if label.name not in self._silent_labels:
                log.warning(
                    "task.probe_unanswered",
                    task_id=self._task.ID,
                    label=label.name,
                    error=str(error),
                    exc_info=not isinstance(error, SkepError),
                )
            self._silent_labels.add(label.name)
            return None
        self._silent_labels.discard(label.name)
        return answer

    def _get_interval_s(self, label: Label[MemberProbe | None]) -> float:
        probe = label.read(self._task.ServiceLabels)
        return _COMMAND_INTERVAL_S if probe and probe.command else _REQUEST_INTERVAL_S

    def _is_standby(self) -> bool:
        return self.status.Role is MemberRole.STANDBY

    def _set_status(self, status: ReplicationStatus) -> None:
        if status != self.status:
            self.status = status
            self._changed.notify()
            self._on_change(self._task.ID)
