"""Cluster volumes in the simulated cluster: the real leader and nodes, on simulated storage."""

from __future__ import annotations

import asyncio
import random
from collections import defaultdict
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from agent.executor.core.task_to_container import TaskContainer
from agent.volumes.node_volumes import NodeVolumes
from manager.services.create import create_service
from manager.services.update import update_service
from manager.state.objects.volume import CsiMethod
from manager.volumes import operations
from manager.volumes.core.calls import CsiResult
from manager.volumes.loop import VolumeLoop
from manager.volumes.rpc import store_publication_report, watch_volumes
from protos import calls
from skep.api.errors import SkepError, Unavailable
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_volumes import (
    ClusterVolumeSpec,
    TypeMount,
    VolumeAccessMode,
    VolumeInfo,
)
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import ContainerCreateRequest, HostConfig, Mount
from skep.api.types.nodes import NodeCSIInfo, Topology
from skep.api.types.objects import Annotations, Driver
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState
from skep.process.tasks import wait_first
from tests.fakes.link import fake_link, supervise
from tests.stateful.agent import Agent
from tests.stateful.cluster import NODES, Cluster

_MAX_OVERRUN_S = 29  # the manual's bound on a call that completes after its deadline


class Storage:
    """A `ControllerPlugin` that obeys every call, and records the damage in `violations`.

    fault_rate: the chance that a call is refused, and that it is slow. A slow call takes effect
    even if its caller has gone.
    """

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.fault_rate = 0.0
        self.delay_s = 0.05
        self.is_away = False
        self.has_readers = False
        self.modes = {}
        self.attached = defaultdict(set)
        self.mounted = defaultdict(set)
        self.users = defaultdict(dict)
        self.violations = []

    def is_faulty(self):
        return self.random.random() < self.fault_rate

    async def connect(self, driver):
        if self.is_away:
            raise Unavailable(f"plugin {driver} is away")
        return self

    async def call(self, call, volume, secrets, timeout_s):
        if self.is_faulty():
            return CsiResult(error="refused")
        delay_s = (
            self.random.uniform(0, timeout_s + _MAX_OVERRUN_S) if self.is_faulty() else self.delay_s
        )
        asyncio.get_running_loop().call_later(delay_s, self._apply, call, volume)
        await asyncio.sleep(min(delay_s + 0.001, timeout_s))
        if delay_s >= timeout_s:
            return CsiResult(error="no answer", is_final=False)
        wanted = volume.spec.AccessibilityRequirements
        info = VolumeInfo(
            VolumeID=volume.name, AccessibleTopology=wanted.Requisite if wanted else []
        )
        return CsiResult(info=info if call.method is CsiMethod.CREATE else None)

    def _apply(self, call, volume):
        match call.method:
            case CsiMethod.CREATE:
                self.modes[volume.name] = volume.mode
            case CsiMethod.PUBLISH:
                self.attached[volume.name].add(call.node_id)
            case CsiMethod.UNPUBLISH:
                self.attached[volume.name].discard(call.node_id)
            case CsiMethod.DELETE:
                self.modes.pop(volume.name, None)
        self.check(volume.name)

    def check(self, name):
        mode, users = self.modes.get(name, VolumeAccessMode()), self.users[name].values()
        attached, writer_count = self.attached[name], sum(is_writer for _, is_writer in users)
        is_exclusive = mode.Scope == "single" or (mode.Sharing != "all" and not self.has_readers)
        faults = {
            "deleted while attached": attached and name not in self.modes,
            "attached to two nodes": is_exclusive and len(attached) > 1,
            "mounted but not attached": self.mounted[name] - attached,
            "used but not mounted": {node for node, _ in users} - self.mounted[name],
            "shared": mode.Sharing == "none" and len(users) > 1,
            "written twice": mode.Sharing == "onewriter" and writer_count > 1,
        }
        self.violations += [f"{name} is {fault}" for fault, holds in faults.items() if holds]


class NodePlugin:
    """Implements `NodePlugins`. Its records outlive the daemon."""

    def __init__(self, node_id, storage):
        self.node_id, self.storage = node_id, storage
        self.records = {}
        self.error = ""

    async def restore(self):
        return [*self.records]

    async def mount(self, volume):
        self.records[volume.ID] = volume.Name
        await self._call(set.add, volume.Name)
        return volume.ID

    async def unmount(self, publication_id):
        await self._call(set.discard, self.records[publication_id])
        del self.records[publication_id]

    async def _call(self, change, name):
        await asyncio.sleep(0.1)
        if self.error or self.storage.is_faulty():
            raise Unavailable(self.error or "refused")
        change(self.storage.mounted[name], self.node_id)
        self.storage.check(name)
        await asyncio.sleep(0.1)


class VolumeAgent(Agent):
    """An agent whose tasks wait for `NodeVolumes`, and are slow to stop."""

    def __init__(self, node_id, storage, clock):
        super().__init__(node_id, lambda _: False)
        topology = Topology({"rack": node_id, "region": "north"})
        self.csi_info = [
            NodeCSIInfo(PluginName="disks:latest", NodeID=node_id, AccessibleTopology=topology)
        ]
        self.plugin = NodePlugin(node_id, storage)
        self._storage, self._clock = storage, clock
        self._starts, self._daemon = {}, None
        self.restart_daemon()

    def restart_daemon(self):
        """Lose all memory and the session; containers and mounts stay."""
        self.disconnect()
        if self._daemon:
            self._daemon.cancel()
        self._volumes = NodeVolumes(self.plugin, self._list_users, self._clock)
        self._daemon = self._clock.create_task(self._volumes.run())
        for task_id, start in self._starts.items():
            start.cancel()
            self._starts[task_id] = self._clock.create_task(self._start(task_id))

    def lose_power(self):
        self.kill_all()
        self.restart_daemon()
        for nodes in self._storage.mounted.values():
            nodes.discard(self.node_id)

    def check(self):
        super().check()
        for task in filter(None, (self._daemon, *self._starts.values())):
            if task.done():
                task.result()

    async def watch_volumes(self, _request):
        async for volumes in watch_volumes(self._store, self.node_id):
            await asyncio.sleep(self._storage.random.random() / 10)
            yield volumes

    async def report_volume(self, report):
        await store_publication_report(self._store, self.node_id, report)
        if self._storage.is_faulty():  # the network delivers it again, much later
            self._duplicate = self._clock.create_task(self._repeat(report))

    async def _repeat(self, report):
        await asyncio.sleep(self._storage.random.uniform(0, 20))
        with suppress(SkepError):
            await store_publication_report(self._store, self.node_id, report)

    async def _run_session(self, leader):
        self._store = leader.store
        handlers = {
            calls.WATCH_VOLUMES: self.watch_volumes,
            calls.REPORT_VOLUME: self.report_volume,
        }
        link = fake_link(handlers, self._clock)
        loops = {"volumes": partial(self._volumes.use_session, link)}
        await wait_first(super()._run_session(leader), supervise(link, loops))

    def _list_users(self, publication_id):
        users = self._storage.users[self.plugin.records.get(publication_id)]
        return [task_id for task_id, (node, _) in users.items() if node == self.node_id]

    def _enter(self, task_id, state, then=None):
        if start := self._starts.pop(task_id, None):
            start.cancel()
        if then and then[1] is TaskState.RUNNING:
            self._starts[task_id], then = self._clock.create_task(self._start(task_id)), None
        elif state > TaskState.RUNNING:
            self._volumes.release(task_id)
            for users in self._storage.users.values():
                users.pop(task_id, None)
        super()._enter(task_id, state, then and (2.0, then[1]))

    async def _start(self, task_id):
        task = self._assigned[AssignedTask, task_id]
        request = ContainerCreateRequest(
            HostConfig=HostConfig(Mounts=task.Spec.ContainerSpec.Mounts)
        )
        try:
            container = await self._volumes.acquire(task, TaskContainer(task_id, request))
        except SkepError as error:
            self.errors.append(error.message)
            self._enter(task_id, TaskState.FAILED)
            return
        await asyncio.sleep(0.4)
        for mount in container.request.HostConfig.Mounts:
            name = self.plugin.records[mount.Source]
            self._storage.users[name][task_id] = self.node_id, not mount.ReadOnly
            self._storage.check(name)
        self._enter(task_id, TaskState.RUNNING)


class VolumeCluster(Cluster):
    """A simulated cluster whose nodes have the plugin `disks`."""

    def __init__(self, seed=0):
        self.storage = Storage(seed)
        super().__init__()

    def create_volume(self, name, scope="single", sharing="none", **fields):
        mode = VolumeAccessMode(Scope=scope, Sharing=sharing, MountVolume=TypeMount())
        spec = ClusterVolumeSpec(**{"AccessMode": mode, **fields})
        store, connect = self.leader.store, self.storage.connect
        self.call(
            operations.create_volume(
                store, connect, Annotations(Name=name), Driver(Name="disks"), spec
            )
        )

    def update_volume(self, name, **fields):
        version, spec = (
            self.view.volumes.find(name=name).meta.version_index,
            ClusterVolumeSpec(**fields),
        )
        self.call(operations.update_volume(self.leader.store, name, version, spec))

    def remove_volume(self, name, *, force=False):
        self.call(operations.remove_volume(self.leader.store, name, force=force))
        self.wait(1)

    def deploy(self, name, *sources, replicas=1, is_read_only=False, **fields):
        self.storage.has_readers |= is_read_only
        mounts = [
            Mount(Type="cluster", Source=source, Target=f"/{index}", ReadOnly=is_read_only)
            for index, source in enumerate(sources)
        ]
        spec = ServiceSpec(
            Name=name,
            TaskTemplate=TaskSpec(ContainerSpec=ContainerSpec(Image="busybox", Mounts=mounts)),
            Mode=ServiceMode(Replicated=ReplicatedService(Replicas=replicas)),
        )
        self.call(create_service(self.env, replace(spec, **fields)))
        self.wait(3)

    def force_update(self, name, **fields):
        service = self.view.services.find(name=name)
        template = service.spec.TaskTemplate
        template = replace(template, ForceUpdate=template.ForceUpdate + 1)
        spec = replace(service.spec, TaskTemplate=template, **fields)
        return self.call(update_service(self.env, service.id, service.meta.version_index, spec))

    def list_tasks(self, state=TaskState.RUNNING):
        """Return the tasks in a state that are meant to run."""
        return [
            t
            for t in self.view.tasks
            if t.status.State is state and t.desired_state <= TaskState.COMPLETE
        ]

    async def _bootstrap(self):
        self.agents = {name: VolumeAgent(name, self.storage, self.clock) for name in NODES}
        await super()._bootstrap()

    async def _lead(self):
        await super()._lead()
        self.leader._spawn(VolumeLoop(self.leader.store, self.clock, self.storage.connect).run())
