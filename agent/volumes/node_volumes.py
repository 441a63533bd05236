"""Mount and release the cluster volumes that are published to this node.

A publication is a CSI volume that the managers have published (attached) to this node.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from typing import Final, Protocol

import structlog
from msgspec.structs import replace

from agent.executor.core.task_to_container import LABEL_PREFIX, TaskContainer
from agent.link.link import Link
from agent.volumes.core.mounts import PublishedPath, rewrite_cluster_mounts
from agent.volumes.core.steps import (
    NO_TASK,
    STILL_MOUNTED,
    VolumeMountState,
    VolumeStep,
    build_report,
    choose_step,
    may_start,
)
from engine.containers.record import ContainerRecord
from engine.containers.store import ContainerStore
from protos import calls
from protos.skep.v1.dispatcher_pb2 import VolumesWatchRequest
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_volumes import MAX_ERROR_LENGTH, AssignedVolume
from skep.api.types.nodes import NodeCSIInfo
from skep.api.types.tasks import VolumeAttachment
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(initial_s=0.5, max_s=30.0)
_POLL_S: Final = 1.0
# How long a task waits for a volume. The shorter timeout applies if the plugin reports an error.
_MOUNT_TIMEOUT_S: Final = 300.0
_ERROR_TIMEOUT_S: Final = 30.0
_ABSENT: Final = VolumeMountState()


class NodePlugins(Protocol):
    """The node services of CSI plugins. All methods are idempotent, and raise SkepError."""

    async def describe(self) -> list[NodeCSIInfo]:
        """Return this node's identity for each plugin; never raises."""
        ...

    async def restore(self) -> list[str]:
        """Return the publications that an earlier daemon may have mounted."""
        ...

    async def mount(self, volume: AssignedVolume) -> str:
        """Mount a publication, and return its path on the host."""
        ...

    async def unmount(self, publication_id: str) -> None:
        """Undo a complete or partial `mount`."""
        ...


class NodeVolumes:
    """A node's cluster volumes.

    list_consumers:  returns the running tasks that use a publication.
    is_needed:       returns whether the node has a CSI plugin or a recorded mount. `run` and
                     `use_session` stay idle until it returns True or a task needs a volume.
    """

    def __init__(
        self,
        plugins: NodePlugins,
        list_consumers: Callable[[str], Collection[str]],
        clock: Clock,
        is_needed: Callable[[], bool] = lambda: True,
    ) -> None:
        self.plugins = plugins
        self._list_consumers = list_consumers
        self._clock = clock
        self._assigned: dict[str, AssignedVolume] = {}
        self._states: dict[str, VolumeMountState] = {}
        self._paths: dict[str, str] = {}
        self._admitted_task_ids: set[str] = set()
        self._busy_ids: set[str] = set()
        self._is_restored = asyncio.Event()
        self._has_assignments = asyncio.Event()
        self._changed = Notifier()
        self._is_needed = is_needed
        self._is_active = asyncio.Event()

    async def describe(self) -> list[NodeCSIInfo]:
        """Return this node's identity for each CSI plugin."""
        if self._is_needed():
            self._is_active.set()
        return await self.plugins.describe() if self._is_active.is_set() else []

    async def run(self) -> None:
        """Reconcile the mounts until cancelled. Plugin calls continue if the session ends."""
        if not self._is_needed():
            await self._is_active.wait()
        mounted = VolumeMountState(may_be_mounted=True)
        self._states = dict.fromkeys(await self.plugins.restore(), mounted)
        self._busy_ids.clear()  # left over if this loop has failed
        self._is_restored.set()
        await self._has_assignments.wait()
        async with asyncio.TaskGroup() as group:
            while True:
                for id_ in {*self._assigned, *self._states} - self._busy_ids:
                    if self._choose_step(id_):
                        self._busy_ids.add(id_)
                        group.create_task(self._reconcile(id_), name=f"volume:{id_}")
                await self._changed.wait()

    async def use_session(self, link: Link) -> None:
        """Receive publications and send reports until cancelled. Errors: those of the link."""
        await self._is_restored.wait()
        await wait_first(self._receive(link), self._report(link))

    async def acquire(self, task: AssignedTask, container: TaskContainer) -> TaskContainer:
        """Wait for a task's volumes, hold them until `release`, and add them to its container.

        Errors:  Unavailable.
        """
        self._is_active.set()
        self._admitted_task_ids.add(task.ID)
        paths = [await self._wait_for_mount(task.ID, volume) for volume in task.Volumes]
        return rewrite_cluster_mounts(container, paths)

    def release(self, task_id: str) -> None:
        """Release a task's volumes, once the agent will no longer start its container."""
        self._admitted_task_ids.discard(task_id)
        self._changed.notify()

    def get_authorized_tasks(self) -> dict[str, list[str]]:
        """Map each publication's id to the ids of the tasks that are authorized to use it."""
        return {
            id_: self._assigned[id_].TaskIDs if id_ in self._assigned else []
            for id_ in self._states
        }

    async def _wait_for_mount(self, task_id: str, attachment: VolumeAttachment) -> PublishedPath:
        started_s = self._clock.now_s()
        while True:
            error = ""
            if volume := next(
                (v for v in self._assigned.values() if v.VolumeID == attachment.ID), None
            ):
                state = self._states.get(volume.ID, _ABSENT)
                if may_start(volume, state, task_id):
                    return PublishedPath(self._paths[volume.ID], not volume.AccessMode.MountVolume)
                error = state.error or volume.ControllerErr
            if self._clock.now_s() - started_s >= (_ERROR_TIMEOUT_S if error else _MOUNT_TIMEOUT_S):
                reason = error or f"it was not attached within {_MOUNT_TIMEOUT_S:.0f} s"
                raise Unavailable(f"cannot mount the cluster volume {attachment.Source}: {reason}")
            await wait_first(self._changed.subscribe(), self._clock.sleep(_POLL_S))

    async def _receive(self, link: Link) -> None:
        async for volumes in link.watch(calls.WATCH_VOLUMES, VolumesWatchRequest()):
            self._assigned = {volume.ID: volume for volume in volumes}
            self._has_assignments.set()
            self._changed.notify()

    async def _report(self, link: Link) -> None:
        while True:
            changed = self._changed.subscribe()
            for volume in [*self._assigned.values()]:
                consumers = self._list_consumers(volume.ID) if volume.EndedTaskIDs else ()
                may_run = self._admitted_task_ids.union(consumers).__contains__
                if report := build_report(volume, self._states.get(volume.ID, _ABSENT), may_run):
                    await link.call(calls.REPORT_VOLUME, report)
            if any(volume.EndedTaskIDs for volume in self._assigned.values()):
                await wait_first(changed, self._clock.sleep(_POLL_S))  # poll for container exits
            else:
                await changed

    def _choose_step(self, id_: str) -> VolumeStep | None:
        return choose_step(self._assigned.get(id_), self._states.get(id_, _ABSENT))

    async def _reconcile(self, id_: str) -> None:
        failures = 0
        while step := self._choose_step(id_):
            try:
                await (self._mount(id_) if step is VolumeStep.MOUNT else self._unmount(id_))
                failures = 0
            except SkepError as error:
                log.warning("volume.call_failed", publication=id_, error=error.message)
                message, failures = error.message[:MAX_ERROR_LENGTH], failures + 1
                self._states[id_] = replace(self._states[id_], error=message)
            self._changed.notify()
            if failures:
                await self._back_off(id_, step, failures)
        self._busy_ids.remove(id_)

    async def _back_off(self, id_: str, step: VolumeStep, failures: int) -> None:
        await wait_first(
            self._clock.sleep(_BACKOFF.delay_s(failures, 0)),
            self._changed.wait_for(lambda: self._choose_step(id_) is not step),
        )

    async def _mount(self, id_: str) -> None:
        volume = self._assigned[id_]
        self._states[id_] = replace(self._states.get(id_, _ABSENT), may_be_mounted=True)
        self._paths[id_] = await self.plugins.mount(volume)
        ready_ids = frozenset(volume.TaskIDs)
        self._states[id_] = VolumeMountState(may_be_mounted=True, ready_task_ids=ready_ids)

    async def _unmount(self, id_: str) -> None:
        if self._list_consumers(id_):  # such as a container with --volumes-from
            raise Conflict(STILL_MOUNTED)
        await self.plugins.unmount(id_)
        del self._states[id_]
        self._paths.pop(id_, None)


def list_volume_consumers(store: ContainerStore, publication_id: str) -> set[str]:
    """Return the task id of each running container that uses a publication, or `NO_TASK`."""
    return {
        _get_task_id(record)
        for record in store.all()
        if record.state.has_process and _get_access_modes(record, publication_id)
    }


def check_start(
    store: ContainerStore, authorized_tasks: Mapping[str, Collection[str]], record: ContainerRecord
) -> None:
    """Refuse to start a container that would write to a cluster volume without authorization.

    `authorized_tasks` maps each publication id to the tasks that may use it. The check is needed
    because a volume stays mounted for read-only tasks after the writing task moves to another node.
    A standalone container may write only while a running task has the volume mounted read-write.
    Errors:  Conflict.
    """
    for id_, task_ids in authorized_tasks.items():
        if "w" not in _get_access_modes(record, id_):
            continue
        if (task_id := _get_task_id(record)) == NO_TASK:
            writers = (other for other in store.all() if "w" in _get_access_modes(other, id_))
            is_authorized = any(w.state.has_process and _get_task_id(w) != NO_TASK for w in writers)
        else:
            is_authorized = task_id in task_ids
        if not is_authorized:
            raise Conflict(
                f"container {record.name} would write to the cluster volume of a task that has "
                "ended, and another task may have that volume now: mount it in a service"
            )


def _get_task_id(record: ContainerRecord) -> str:
    return (record.config.Labels or {}).get(f"{LABEL_PREFIX}task.id", NO_TASK)


def _get_access_modes(record: ContainerRecord, publication_id: str) -> set[str]:
    """Return "r" and "w" for a container's read-only and writable uses of a publication."""
    mounts = (mount for mount in record.mounts if publication_id in mount.source)
    devices = (d for d in record.host_config.Devices or () if publication_id in d.PathOnHost)
    return {
        *("r" if mount.read_only else "w" for mount in mounts),
        *("r" if device.CgroupPermissions == "r" else "w" for device in devices),
    }
