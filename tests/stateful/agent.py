"""A simulated node: it keeps a session, and pretends to run its tasks."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field

from agent.tasks.claimed_volumes import ClaimedVolumeMissing
from manager.dispatcher.core.assign import AssignedObject, AssignmentKey
from manager.state.queries.node_status import Registration
from skep.api.errors import NoSpaceLeft, SkepError
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.data.database_settings import SettingsReport
from skep.api.types.data.replication import ReplicationStatus
from skep.api.types.nodes import EngineDescription, NodeCSIInfo, NodeDescription
from skep.api.types.resources import ResourceObject
from skep.api.types.tasks import (
    LEASE_EXPIRING,
    ContainerStatus,
    ReloadStatus,
    TaskState,
    TaskStatus,
)
from skep.api.wire_version import VERSION, build_version_plugins
from skep.process.tasks import wait_first
from tests.stateful.disk import Disk
from tests.stateful.leader import Leader
from tests.stateful.specs import CHANGE_MODE
from tests.unit.manager.dispatcher.overlay_harness import NodeView

S = TaskState
_START_S = 0.4
_STOP_S = 0.2
_CRASH_S = 1.0
_JOB_S = 3.0


@dataclass
class Container:
    """A task's state on its node. files: its secrets and configs by name, as last written.

    volumes: by name or path, whether it writes to them.
    """

    state: TaskState = S.ASSIGNED
    status: ContainerStatus | None = None
    files: dict[str, bytes] = field(default_factory=dict)
    reload: ReloadStatus | None = None
    is_lease_ending: bool = False
    volumes: dict[str, bool] = field(default_factory=dict)
    unnamed: list[str] = field(default_factory=list)
    error: str = ""
    replication: ReplicationStatus | None = None
    settings: SettingsReport | None = None
    timer: asyncio.TimerHandle | None = None

    def to_status(self) -> TaskStatus:
        message = LEASE_EXPIRING if self.is_lease_ending and self.state is S.RUNNING else ""
        return TaskStatus(
            State=self.state,
            Message=message,
            ContainerStatus=self.status,
            Reload=self.reload,
            Err=self.error,
            Replication=self.replication,
            Settings=self.settings,
            UnnamedVolumes=self.unnamed or None,
        )


class Agent:
    """A node. Its containers outlive its session.

    crashes: returns whether an image's tasks fail. errors: the manager's mistakes seen so far.
    planned_exits: by image, the seconds that its tasks run, and the state in which they end.
    exit_errors: by image, the error with which its tasks fail.
    """

    def __init__(self, node_id: str, crashes: Callable[[str], bool]) -> None:
        self.node_id = node_id
        self.session_id = ""
        self.containers: dict[str, Container] = {}
        self.overlays = NodeView()
        self.errors: list[str] = []
        self.resources = ResourceObject()
        self.csi_info: list[NodeCSIInfo] = []
        self.wire_version = VERSION
        self.is_cut_off = False
        self.rejects_tasks = False
        self.has_full_disk = False
        self.missing_images: set[str] = set()
        self.slow_images: set[str] = set()
        self.disk = Disk()
        self.planned_exits: dict[str, tuple[float, TaskState]] = {}
        self.exit_errors: dict[str, str] = {}
        self.start_times_s: dict[str, float] = {}
        self._crashes = crashes
        self._assigned: dict[AssignmentKey, AssignedObject] = {}
        self._unreported: dict[str, None] = {}
        self._has_reports = asyncio.Event()
        self._session: asyncio.Task[None] | None = None

    def connect(self, leader: Leader) -> None:
        """Start a session, unless the node is cut off."""
        self.disconnect()
        if not self.is_cut_off:
            self._session = leader.clock.create_task(self._run_session(leader))

    def disconnect(self) -> None:
        """End the session without notifying the manager."""
        self.check()
        if self._session is not None:
            self._session.cancel()
        self._session, self.overlays = None, NodeView()

    def kill_all(self, state: TaskState = S.RUNNING, end_state: TaskState = S.FAILED) -> None:
        """Let the containers in a state end."""
        for task_id, container in self.containers.items():
            if container.state is state:
                self._enter(task_id, end_state)

    def fail(self, task_id: str) -> None:
        """Let one container fail."""
        self._enter(task_id, S.FAILED)

    def set_role(self, task_id: str, status: ReplicationStatus) -> None:
        """Report the role of a replication group's member, if it has changed."""
        if self.containers[task_id].replication != status:
            self.containers[task_id].replication = status
            self._enqueue_report(task_id)

    def end_leases(self) -> None:
        """Ask for a successor for each running container, as before a lease's maximum age."""
        for task_id, container in self.containers.items():
            if container.state is S.RUNNING:
                container.is_lease_ending = True
                self._enqueue_report(task_id)

    def check(self) -> None:
        """Raise the error of a session that has failed."""
        if self._session is not None and self._session.done():
            self._session.result()

    async def _run_session(self, leader: Leader) -> None:
        with suppress(SkepError):  # the term has ended
            description = NodeDescription(
                Hostname=f"host-{self.node_id}",
                Resources=self.resources,
                CSIInfo=self.csi_info,
                Engine=EngineDescription(Plugins=build_version_plugins(self.wire_version)),
            )
            registration = Registration(
                description=description, address=f"10.9.0.{self.node_id[1:]}"
            )
            session_id = await leader.sessions.register(self.node_id, registration)
            self.session_id = session_id
            parts = (
                self._send_heartbeats,
                self._receive_assignments,
                self._receive_overlays,
                self._report,
            )
            await wait_first(*(part(leader, session_id) for part in parts))

    async def _send_heartbeats(self, leader: Leader, session_id: str) -> None:
        while True:
            await leader.clock.sleep(leader.sessions.heartbeat(self.node_id, session_id))

    async def _receive_overlays(self, leader: Leader, session_id: str) -> None:
        takes_canaries = self.node_id != "w1"  # which reads them as release 0.4.0 does
        async for update in leader.overlays.changes(
            self.node_id, session_id, supports_canary_deltas=takes_canaries
        ):
            if update.is_complete:
                self.overlays = NodeView(takes_canaries=takes_canaries)
            for network in update.networks:
                self.overlays.apply(network)
            leader.overlays.confirm(self.node_id, session_id, update.sequence)

    async def _receive_assignments(self, leader: Leader, session_id: str) -> None:
        async for change, is_complete in leader.dispatch.assignments(self.node_id, session_id):
            if is_complete:
                self._assigned.clear()
                self._unreported = dict.fromkeys(self.containers)
                self._has_reports.set()
            for key in change.removed:
                self._assigned.pop(key, None)
            self._assigned.update({(type(item), item.ID): item for item in change.items})
            for task_id in [*self.containers]:
                if (AssignedTask, task_id) not in self._assigned:
                    self._enter(task_id, S.SHUTDOWN)
                    del self.containers[task_id]
            for item in change.items:
                if isinstance(item, AssignedTask):
                    self._reconcile(item)

    async def _report(self, leader: Leader, session_id: str) -> None:
        while await self._has_reports.wait():
            self._has_reports.clear()
            task_ids, self._unreported = self._unreported, {}
            reports = [
                (id_, container.to_status())
                for id_ in task_ids
                if (container := self.containers.get(id_)) is not None
            ]
            await leader.dispatch.report(self.node_id, session_id, reports)

    def _reconcile(self, task: AssignedTask) -> None:
        state = self.containers.setdefault(task.ID, Container(task.Status.State)).state
        if state > S.RUNNING:
            return
        if task.DesiredState > S.COMPLETE:
            self._enter(task.ID, max(state, S.ACCEPTED), then=(_STOP_S, S.SHUTDOWN))
        elif task.Spec.ContainerSpec.Image in self.slow_images:
            self._enter(task.ID, S.PREPARING)
        elif self.has_full_disk:
            self.containers[task.ID].error = NoSpaceLeft("the data root is full").message
            self._enter(task.ID, S.REJECTED)
        elif (
            self.rejects_tasks
            or task.Spec.ContainerSpec.Image in self.missing_images
            or not self._mount(task)
        ):
            self._enter(task.ID, S.REJECTED)
        elif task.DesiredState is S.READY:
            self._enter(task.ID, S.READY)
        elif state < S.STARTING:
            self.containers[task.ID].files = self._read_files(task)
            start_s = self.start_times_s.get(task.Spec.ContainerSpec.Image, _START_S)
            self._enter(task.ID, S.STARTING, then=(start_s, S.RUNNING))
        elif task.ReloadNumber:
            self._reload(task)

    def _mount(self, task: AssignedTask) -> bool:
        """Give a new container its volumes; return False if a claimed one is missing."""
        container = self.containers[task.ID]
        if container.status is None:
            try:
                container.volumes, container.unnamed = self.disk.mount(task)
            except ClaimedVolumeMissing as error:
                container.error = error.message
        return not container.error

    def _reload(self, task: AssignedTask) -> None:
        """Switch a container's files, and report a little later that it has stayed healthy."""
        container = self.containers[task.ID]
        if container.reload is not None and container.reload.Number == task.ReloadNumber:
            return
        if container.state is not S.RUNNING or CHANGE_MODE not in task.ServiceLabels:
            self.errors.append(f"task {task.ID} of {task.ServiceName} cannot be reloaded")
        container.files = self._read_files(task)
        container.reload = ReloadStatus(Number=task.ReloadNumber)
        self._enqueue_report(task.ID)

        def confirm() -> None:
            if container.reload.Number == task.ReloadNumber and container.state is S.RUNNING:
                container.reload = ReloadStatus(Number=task.ReloadNumber, IsHealthy=True)
                self._enqueue_report(task.ID)

        asyncio.get_running_loop().call_later(_START_S, confirm)

    def _read_files(self, task: AssignedTask) -> dict[str, bytes]:
        container = task.Spec.ContainerSpec
        keys = {
            **{r.SecretName: (AssignedSecret, r.SecretID) for r in container.Secrets},
            **{r.ConfigName: (AssignedConfig, r.ConfigID) for r in container.Configs},
        }
        networks = [(ClusterNetwork, attachment.Target) for attachment in task.Spec.Networks]
        assigned = [(ClusterNetwork, attachment.NetworkID) for attachment in task.Networks]
        # Host names put a service without networks on the ingress network.
        if networks != [key for key in assigned if not self._assigned[key].Spec.Ingress]:
            self.errors.append(f"task {task.ID} of {task.ServiceName} is on other networks")
        if missing := [key for key in (*keys.values(), *networks) if key not in self._assigned]:
            self.errors.append(f"task {task.ID} of {task.ServiceName} starts without {missing}")
        return {n: self._assigned[key].Data for n, key in keys.items() if key in self._assigned}

    def _enter(
        self, task_id: str, state: TaskState, then: tuple[float, TaskState] | None = None
    ) -> None:
        """Report a container's new state. then: the next state, and the seconds until it."""
        container = self.containers[task_id]
        if container.timer is not None:
            container.timer.cancel()
        container.state, container.timer = state, None
        if state in (S.READY, S.STARTING):
            container.status = ContainerStatus(ContainerID=task_id)
        if state is S.FAILED and self.exit_errors:
            image = self._assigned[AssignedTask, task_id].Spec.ContainerSpec.Image
            container.error = self.exit_errors.get(image, "")
        if state is S.RUNNING and then is None:
            then = self._planned_exit(self._assigned[AssignedTask, task_id])
        if then is not None:
            loop = asyncio.get_running_loop()
            container.timer = loop.call_later(then[0], self._enter, task_id, then[1])
        self._enqueue_report(task_id)

    def _enqueue_report(self, task_id: str) -> None:
        self._unreported[task_id] = None
        self._has_reports.set()

    def _planned_exit(self, task: AssignedTask) -> tuple[float, TaskState] | None:
        if planned := self.planned_exits.get(task.Spec.ContainerSpec.Image):
            return planned
        if self._crashes(task.Spec.ContainerSpec.Image):
            return _CRASH_S, S.FAILED
        return None if task.JobIteration is None else (_JOB_S, S.COMPLETE)
