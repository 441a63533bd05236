"""A machine's side of moves, backups and restores: real tunnels, on simulated data."""

from __future__ import annotations

import asyncio
from contextlib import aclosing, closing, suppress
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from agent.data.commands import CommandFailed
from agent.data.runner import StepRunner
from engine.volumes.record import VolumeRecord
from protos.skep.v1.tunnel_pb2 import RequestHead, ResponseHead
from protos.tunnel import Multiplexer, TunnelStream
from skep.api.errors import Conflict
from skep.api.previews import PREVIEW_LABEL, read_preview_id
from skep.api.types.data.volume_steps import (
    STEP_PATH,
    BackUpVolume,
    CheckRepository,
    ForgetSnapshots,
    ListSnapshots,
    RunSwitchover,
    StepDone,
    VolumeStep,
)
from skep.process.tasks import cancel, wait_first, wait_forever
from skep.transport.channel import Channel, Stub
from tests.stateful.data.steps import Steps

if TYPE_CHECKING:
    from tests.sim.cluster.machine import Machine


class Storage:
    """The repository, and the nodes as the peers of moves. It is the cluster of `Steps`."""

    def __init__(self) -> None:
        self.snapshots = {}
        self.is_reachable = True
        self.has_hanging_backups = False
        self.hanging_count = 0
        self.agents: dict[str, DataNode] = {}

    async def hang(self) -> None:
        """Keep a backup running until it is cancelled."""
        self.hanging_count += 1
        try:
            await wait_forever()
        finally:
            self.hanging_count -= 1

    def write_everywhere(self) -> None:
        """Do nothing: simulated containers write only when they start."""


class DataNode:
    """Takes the steps for one daemon. It is the agent of `Steps`."""

    failing_step = ""

    def __init__(self, machine: Machine) -> None:
        self.node_id = ""
        self.files = machine.engine.volumes
        self.list_started = machine.engine.list_running
        self.steps = Steps(self, machine.storage)
        self._machine = machine
        handlers = self.steps.list_handlers() | {
            RunSwitchover: self._switch_over,
            ForgetSnapshots: self._forget,
            CheckRepository: lambda *_: asyncio.sleep(1, StepDone()),
        }
        self.runner = StepRunner(None, {k: partial(self._take, h) for k, h in handlers.items()})

    @property
    def is_cut_off(self) -> bool:
        return not self._machine.daemon.process.is_alive

    async def serve_tunnel(self, channel: Channel) -> None:
        """Serve a tunnel to a manager until it ends."""
        self.node_id = self._machine.node.node_id
        self._machine.storage.agents[self.node_id] = self
        requests = []
        tunnel = Multiplexer(lambda *head: requests.append(asyncio.create_task(self._serve(*head))))
        call = Stub(channel, "skep.v1.Tunnel").Connect()

        async def send() -> None:
            async for packet in tunnel.send():
                await call.write(packet)

        try:
            async with channel:
                await wait_first(tunnel.receive(call), send())
        finally:
            await cancel(*requests)

    async def _serve(self, stream: TunnelStream, request: RequestHead) -> None:
        with closing(stream), suppress(ConnectionError):
            if request.path == STEP_PATH:
                step = msgspec.json.decode(request.body, type=VolumeStep)
                version = int(request.query.partition(b"=")[2])
                stream.write_head(ResponseHead(status=200))
                async with aclosing(self.runner.run(step, version)) as events:
                    async for event in events:
                        await stream.write(msgspec.json.encode(event) + b"\n")
                stream.write_eof()

    async def _forget(self, _env, step: ForgetSnapshots, _progress) -> StepDone:
        for id_ in step.IDs:
            self._machine.storage.snapshots.pop(id_, None)
        return StepDone()

    async def _switch_over(self, _env, step: RunSwitchover, _progress) -> StepDone:
        """Run `true`, `false`, or a `switchover` that may be `slow`, or end with `; false`."""
        container = self._machine.engine.containers[step.ContainerID]
        group = self._machine._world.groups[container.service]
        await asyncio.sleep(10 if "slow" in step.Command else 0.1)
        if "switchover" in step.Command and group.primary is container:
            group.switch_over(step.CandidateSlot)
        if step.Command.endswith("false"):
            raise CommandFailed("the switchover command exited with code 1")
        return StepDone()

    async def _take(self, handler, env, step, progress):
        if isinstance(step, ListSnapshots) and not self._machine.storage.is_reachable:
            raise Conflict("the repository does not answer")
        if isinstance(step, BackUpVolume) and self._machine.storage.has_hanging_backups:
            await self._machine.storage.hang()
        await self._machine.disk.write()
        try:
            return await handler(env, step, progress)
        finally:
            self._machine.engine.volumes_changed.notify()


class PreviewData:
    """Implements `NodeData`."""

    def __init__(self, machine: Machine) -> None:
        self._engine, self._disk = machine.engine, machine.disk

    async def remove_containers(self, _stack: str, preview_id: str) -> None:
        for name, container in [*self._engine.containers.items()]:
            if read_preview_id(container.spec.request.Labels) == preview_id:
                await self._engine.remove(name)

    def list_volumes(self) -> list[VolumeRecord]:
        return [
            VolumeRecord(name=name, created="", owner=files.owner, labels=files.labels)
            for name, files in self._engine.volumes.items()
        ]

    def is_mounted(self, name: str) -> bool:
        return any(name in container.volumes for container in self._engine.containers.values())

    async def delete_volume(self, volume: VolumeRecord) -> None:
        await self._disk.write(needs_space=False)
        if self.is_mounted(volume.name) or volume not in self.list_volumes():
            raise Conflict(f"{volume.name} is in use, or was replaced")
        del self._engine.volumes[volume.name]
        self._engine.volumes_changed.notify()

    async def spare_volume(self, volume: VolumeRecord) -> None:
        await self._disk.write()
        volume.labels.pop(PREVIEW_LABEL, None)
        self._engine.volumes_changed.notify()

    async def release_builds(self, _repositories, _unused) -> None:
        pass
