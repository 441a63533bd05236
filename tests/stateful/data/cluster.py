"""A simulated cluster whose tasks write to their volumes, and whose nodes take steps."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from itertools import count
from urllib.parse import parse_qs

import msgspec

from agent.data.runner import StepRunner
from manager.data.backups.loop import BackupLoop
from manager.data.drivers import create_drivers
from manager.data.operations.loop import OperationLoop
from manager.inventory.reports import store_report
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from protos.skep.v1.tunnel_pb2 import ResponseHead
from protos.tunnel import StreamBroken
from skep.api.errors import Unavailable
from skep.api.types.data.node_volumes import ReportedVolume, build_report
from skep.api.types.data.volume_steps import STEP_VERSION_PARAMETER, VolumeStep
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.secrets import SecretSpec
from skep.api.types.tasks import TaskState
from skep.process.tasks import wait_first
from tests.stateful.agent import Agent
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.data.model import DataModel
from tests.stateful.data.steps import Files, Steps

_REPOSITORY = b"RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=password\n"
_REPORT_PERIOD_S = 2
_NOTICE_S = 3
"""How long a step goes on after its stream has broken, or its leader has gone."""


class DataAgent(Agent):
    """files: its volumes, by name. failing_step: the type of the next step that fails."""

    def __init__(self, node_id, cluster):
        super().__init__(node_id, cluster.crashing_images.__contains__)
        self.files: dict[str, Files] = {}
        self.disk.volumes = _Names(self.files)
        self.failing_step = ""
        self.steps = Steps(self, cluster)
        self.streams: list[StepStream] = []
        self._cluster = cluster
        self.restart_daemon()

    def restart_daemon(self):
        """End all steps at once, and forget all that is not on the disk."""
        for stream in self.streams:
            stream.step.cancel()
        self.streams = []
        self.steps.forget_offers()
        self.runner = StepRunner(None, self.steps.list_handlers())

    def list_started(self):
        started = (TaskState.STARTING, TaskState.RUNNING)
        return [container for container in self.containers.values() if container.state in started]

    def write(self, container):
        """Let a container write to its volumes, and acknowledge that."""
        for name, is_written in container.volumes.items():
            if is_written and container.state is TaskState.RUNNING:
                files = self.files[name]
                if files.is_outdated:
                    self.errors.append(f"{self.node_id} writes to {name}, which has moved")
                files.writes.append(next(self._cluster.write_numbers))

    def _mount(self, task):
        if not super()._mount(task):
            return False
        for name in self.containers[task.ID].volumes:
            files = self.files.setdefault(name, Files())
            files.owner = files.owner or task.ServiceLabels.get(NAMESPACE_LABEL, "")
        return True

    def _enter(self, task_id, state, then=None):
        container = self.containers[task_id]
        self.write(container)  # a database also writes while it shuts down
        super()._enter(task_id, state, then)
        self.write(container)

    async def _report(self, leader, session_id):
        await wait_first(super()._report(leader, session_id), self._report_volumes(leader))

    async def _report_volumes(self, leader):
        reported = None
        while True:
            volumes = [
                ReportedVolume(Name=name, Owner=files.owner, CopyOf=files.copy_of)
                for name, files in self.files.items()
                if not files.staging_for
            ]
            if volumes != reported:
                await store_report(leader.store, self.node_id, build_report(volumes, 1000))
                reported = volumes
            await asyncio.sleep(_REPORT_PERIOD_S)


class _Names:
    """The names of a node's volumes, in the place of the set of a `Disk`."""

    def __init__(self, files):
        self._files = files

    def __contains__(self, name):
        return name in self._files

    def __ior__(self, names):
        self._files.update({name: Files() for name in names if name not in self._files})
        return self


class StepStream:
    """The response to a step. The node notices only later that the stream has ended."""

    def __init__(self, agent, head):
        self._agent, self._chunks = agent, asyncio.Queue()
        self.step = asyncio.create_task(self._run(head))
        self.step.add_done_callback(lambda _: self._chunks.put_nowait(b""))

    async def _run(self, head):
        step = msgspec.json.decode(head.body, type=VolumeStep)
        [version] = parse_qs(head.query.decode())[STEP_VERSION_PARAMETER]
        async with aclosing(self._agent.runner.run(step, int(version))) as events:
            async for event in events:
                self._chunks.put_nowait(msgspec.json.encode(event) + b"\n")

    async def read_response(self):
        return ResponseHead(status=200)

    async def read(self):
        chunk = await self._chunks.get()
        if self._agent.is_cut_off:
            raise StreamBroken
        return chunk

    def close(self):
        asyncio.get_running_loop().call_later(_NOTICE_S, self.step.cancel)


class DataCluster(Cluster):
    """A simulated cluster with a repository. snapshots: each snapshot and its writes, by id."""

    def __init__(self):
        self.snapshots = {}
        self.write_numbers = count(1)
        self.model = DataModel(self)
        super().__init__()
        spec = SecretSpec(Name="backups", Data=_REPOSITORY)
        self.call(create_object(self.env, SECRET, spec))
        self.call(self.leader.set_labels({"skep.backup.repository": spec.Name}))

    def write_everywhere(self):
        for agent in self.agents.values():
            for container in agent.containers.values():
                agent.write(container)

    def cut_off(self, node_id, *, loses_power):
        super().cut_off(node_id, loses_power=loses_power)
        if loses_power:
            self.agents[node_id].restart_daemon()

    async def open_stream(self, node_id, head):
        agent = self.agents.get(node_id)
        if agent is None or agent.is_cut_off:
            raise Unavailable("it did not connect to this manager")
        agent.streams = [stream for stream in agent.streams if not stream.step.done()]
        agent.streams.append(stream := StepStream(agent, head))
        return stream

    async def _bootstrap(self):
        self.agents = {name: DataAgent(name, self) for name in NODES}
        await super()._bootstrap()

    async def _lead(self):
        await super()._lead()
        leader, record_disruptions = self.leader, self.leader.log.on_commit
        leader.log.on_commit = lambda: (record_disruptions(), self.model.follow_commit())
        operations = OperationLoop(leader.store, self.clock, self.open_stream, create_drivers())
        leader._spawn(operations.run())
        leader._spawn(BackupLoop(leader.store, self.clock).run())
