"""Nodes that copy volumes to each other, and the link between them."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec import structs

from agent.data.copy.source import CopySource
from agent.data.copy.target import CopyTarget
from agent.data.env import DataEnv, StepProgress
from agent.data.safeguards import mapped_files
from agent.peers.client import PeerDialer
from agent.peers.server import PeerServer
from engine.adapters.mounts import detach, mount_private_tmpfs
from engine.core.id_maps import IdMaps
from engine.volumes.adapters.disk import LocalVolumeDisk
from engine.volumes.create import create
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.data.volume_steps import CopyVolumes, OfferVolumes
from skep.pki.certificates import CertificateRole, Identity
from skep.process.tasks import cancel
from tests.fakes.certificates import FakeCertificates
from tests.support.authority import Authority
from tests.support.ports import free_port
from tests.unit.engine.volumes.harness import VolumesHarness


class Link:
    """A TCP proxy that counts the server's bytes. After `limit` of them it stalls or closes."""

    def __init__(self, port, limit, should_close):
        self.sent_bytes, self.resume = 0, asyncio.Event()
        self._port, self._limit, self._should_close = port, limit, should_close
        self.tasks = []

    def accept(self, reader, writer):
        self.tasks.append(asyncio.create_task(self._serve(reader, writer)))

    async def _serve(self, reader, writer):
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", self._port)
        self.tasks.append(asyncio.create_task(self._copy(reader, server_writer)))
        try:
            with suppress(ConnectionError):
                while data := await server_reader.read(65536):
                    if self.sent_bytes > self._limit:
                        if self._should_close:
                            return
                        await self.resume.wait()
                    self.sent_bytes += len(data)
                    writer.write(data)
                    await writer.drain()
        finally:
            writer.close()
            server_writer.close()

    async def _copy(self, reader, writer):
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                writer.write(data)


class CopyNode:
    """A volume store with both ends of a copy. Its containers' ids begin at `offset`."""

    def __init__(self, name, root, authority, offset):
        self.name, self.root = name, root
        id_maps = IdMaps.from_text(f"0:{offset}:65536;0:{offset}:65536;") if offset else None
        volumes = replace(VolumesHarness().env, disk=LocalVolumeDisk(root, (offset, offset)))
        settings = SimpleNamespace(
            current=SimpleNamespace(id_maps=id_maps), compatibility_level=NEWEST_LEVEL
        )
        store = SimpleNamespace(find={}.get)
        self.env = DataEnv(SimpleNamespace(volumes=volumes, store=store, settings=settings))
        certificates = FakeCertificates()
        issued = authority.issue(Identity(name, CertificateRole.WORKER, "cluster"))
        certificates.credentials = issued.credentials(authority.certificate)
        self.server = PeerServer(certificates)
        self.dialer = PeerDialer(lambda: certificates.credentials, 35)
        self.source, self.target = CopySource(self.env, self.server), CopyTarget(self.dialer)


class Move:
    """The passes of one operation. `data` is the source's volume, and `copy` the target's."""

    def __init__(self, root, stack):
        self._root, self._stack, self._authority = root, stack, Authority()

    async def start(self, source_offset=0, target_offset=0):
        self.source = await self.start_node("source", source_offset)
        self.target = await self.start_node("target", target_offset)
        await create(self.source.env.volumes, "db")
        self.data = self.source.root / "db/_data"
        self.copy = self.target.root / "skep-staging-op-0/_data"
        return self

    async def start_node(self, name, offset=0):
        node = CopyNode(name, self._root / name, self._authority, offset)
        task = asyncio.create_task(node.server.run("127.0.0.1", free_port()))
        self._stack.push_async_callback(cancel, task)
        await asyncio.sleep(0)
        return node

    async def offer(self, is_final=False):
        step = OfferVolumes(OperationID="op", Volumes=["db"], PeerNodeID="target", IsFinal=is_final)
        return await self.source.source.offer(self.source.env, step, StepProgress())

    async def run_pass(self, is_final=False, offer=None, node=None):
        node = node or self.target
        step = CopyVolumes(
            OperationID="op",
            Offer=offer or await self.offer(is_final),
            PeerHost="127.0.0.1",
            PeerName="source",
            IsFinal=is_final,
        )
        return await node.target.copy(node.env, step, StepProgress())

    async def offer_through_link(self, limit_bytes, should_close):
        offer = await self.offer()
        link = Link(offer.Port, limit_bytes, should_close)
        server = await asyncio.start_server(link.accept, "127.0.0.1", 0)
        self._stack.callback(server.close)
        self._stack.push_async_callback(lambda: cancel(*link.tasks))
        return structs.replace(offer, Port=server.sockets[0].getsockname()[1])

    def limit_target_disk(self, size_bytes):
        self.target.root.mkdir()
        mount_private_tmpfs(self.target.root, size_bytes)
        self._stack.callback(detach, self.target.root)


@pytest.fixture
async def moves(tmp_path):
    async with AsyncExitStack() as stack:
        yield Move(tmp_path, stack)


@pytest.fixture
def settle_at_once(monkeypatch):
    """Count all files as settled, as if they were written long before the first pass."""
    monkeypatch.setattr(mapped_files, "_SETTLE_S", -2)
