"""A port that a new daemon could not reserve is retried until its container stops."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from engine.networks.close_sandbox import close_sandbox
from engine.networks.core.bindings import PortInUse
from engine.networks.env import NetworksEnv
from engine.networks.open_sandbox import open_sandbox
from engine.networks.ports.network import RepairResult
from engine.networks.restore import restore
from engine.networks.sandbox import SandboxRequest
from skep.api.types.networks import EndpointSettings, PortBinding
from tests.fakes.node import Daemon, Machine

PORT = "tcp", "127.0.0.1", 8080
NAME = "the port 127.0.0.1:8080/tcp of container web"
REQUEST = SandboxRequest(
    container_id="web",
    container_name="web",
    hostname="web",
    endpoints={"bridge": EndpointSettings()},
    port_bindings={"80/tcp": [PortBinding("127.0.0.1", "8080")]},
)


class Ports:
    """The host's ports, each of which can be reserved once, by us or by another program."""

    def __init__(self) -> None:
        self.own: set[tuple[str, str, int]] = set()
        self.foreign = {PORT}

    def reserve(self, protocol: str, host_ip: str, port: int) -> None:
        if (protocol, host_ip, port) in self.own | self.foreign:
            raise PortInUse(protocol, host_ip, port)
        self.own.add((protocol, host_ip, port))

    def forward(self, mapping: object) -> None:
        return

    def release(self, protocol: str, host_ip: str, port: int) -> None:
        self.own.discard((protocol, host_ip, port))

    def ephemeral_range(self) -> tuple[int, int]:
        return 32768, 60999


@pytest.fixture
async def env(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[NetworksEnv]:
    """Yield a restarted daemon's networks. Another program has taken the port of `web`."""
    monkeypatch.setattr("engine.networks.restore._BIND_RETRY_S", 0)
    monkeypatch.setattr("engine.networks.restore.needs_userland_proxy", lambda *_: True)
    machine = Machine()
    previous = Daemon(machine)
    await previous.boot()
    await open_sandbox(previous.env.networks, REQUEST)
    await previous.kill()
    daemon = Daemon(machine)
    networks = replace(daemon.env.networks, reservations=Ports())
    await restore(networks, ["web"])
    yield networks
    await daemon.kill()


async def test_port_is_reported_until_it_is_reserved(env: NetworksEnv) -> None:
    assert [*(await env.pending_repairs.retry(env.store)).failed] == [NAME]

    env.reservations.foreign.clear()

    assert await env.pending_repairs.retry(env.store) == RepairResult([NAME], {})
    assert env.reservations.own == {PORT}


async def test_restart_of_the_container_ends_the_repair(env: NetworksEnv) -> None:
    env.reservations.foreign.clear()
    await close_sandbox(env, "web")
    await open_sandbox(env, REQUEST)

    assert await env.pending_repairs.retry(env.store) == RepairResult([], {})


async def test_container_that_stops_during_a_retry_keeps_no_port(env: NetworksEnv) -> None:
    retry = asyncio.create_task(env.pending_repairs.retry(env.store))
    await asyncio.sleep(0)

    env.reservations.foreign.clear()
    await close_sandbox(env, "web")
    await retry

    assert env.reservations.own == set()
