"""Encrypted overlay networks: guarded first, and keyed once the managers send keys."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import cast

import pytest
from msgspec.structs import replace

from engine.networks.close_sandbox import close_sandbox
from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import SandboxRequest
from engine.overlay.core.overlay import EncryptionUnavailable
from engine.overlay.encryption import is_rekeying_due, set_keys
from engine.overlay.env import OverlayEnv
from engine.overlay.networks import put_overlay, set_members
from skep.api.types.networking.overlay import Member, OverlayKey
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings
from tests.fakes.cluster import SHOP
from tests.fakes.node import Daemon, Machine
from tests.fakes.overlay import FakeEncryption

KEYS = [OverlayKey(clock, bytes([clock]) * 32) for clock in (1, 2, 3)]
PEER = Member(
    id="b", names=("b",), addresses=("10.0.7.3",), node_id="n2", node_address="198.51.100.2"
)


@asynccontextmanager
async def node() -> AsyncIterator[tuple[OverlayEnv, FakeEncryption]]:
    """Yield a node that knows an encrypted network, and its kernel."""
    daemon = Daemon(Machine())
    await daemon.boot()
    env = daemon.overlay
    await put_overlay(env, replace(SHOP, options={"encrypted": ""}))
    try:
        yield env, cast("FakeEncryption", env.encryption)
    finally:
        await daemon.kill()


async def start(env: OverlayEnv) -> None:
    """Open a sandbox on the network."""
    env.state.preallocated_ids.add("box")
    settings = EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.7.2"))
    request = SandboxRequest(
        container_id="box", container_name="box", hostname="box", endpoints={"shop": settings}
    )
    await open_sandbox(env.networks, request)


def policies(kernel: FakeEncryption) -> set[str]:
    """Return the peers that packets are encrypted for."""
    return {peer for _, peer, _ in kernel.associations.policies}


async def test_network_is_not_opened_if_kernel_lacks_esp() -> None:
    async with node() as (env, kernel):
        kernel.missing = "its kernel has no ESP"

        with pytest.raises(EncryptionUnavailable, match=r"cannot encrypt: its kernel has no ESP;"):
            await start(env)

        assert await env.namespaces.keys() == set()
        assert kernel.guards == []


async def test_network_is_guarded_without_peers_and_keys() -> None:
    """A network with one endpoint must drop cleartext too (CVE-2023-28842)."""
    async with node() as (env, kernel):
        await start(env)

        assert kernel.vnis == {tunnel.vni for tunnel in SHOP.overlay.tunnels}
        assert policies(kernel) == set()


async def test_peers_and_keys_are_added_and_removed_in_any_order() -> None:
    async with node() as (env, kernel):
        await start(env)
        await set_members(env, "shop", {"b": PEER})
        assert policies(kernel) == set()
        await set_keys(env, KEYS)
        assert policies(kernel) == {"198.51.100.2"}
        await set_members(env, "shop", {"b": None})
        assert policies(kernel) == set()
        await set_members(env, "shop", {"b": PEER})
        assert policies(kernel) == {"198.51.100.2"}
        await set_keys(env, ())
        assert policies(kernel) == set()


async def test_last_container_removes_guard_and_associations() -> None:
    async with node() as (env, kernel):
        await start(env)
        await set_members(env, "shop", {"b": PEER})
        await set_keys(env, KEYS)

        await close_sandbox(env.networks, "box")

        assert kernel.vnis == set()
        assert not kernel.associations.states


async def test_rekeying_is_due_at_half_of_the_sequence_numbers() -> None:
    """The kernel stops sending rather than reuse a sequence number."""
    async with node() as (env, kernel):
        kernel.sent = 1 << 31
        assert not await is_rekeying_due(env)
        await start(env)
        assert await is_rekeying_due(env)
        kernel.sent -= 1
        assert not await is_rekeying_due(env)


async def test_kernel_is_not_queried_without_encrypted_networks() -> None:
    """A query would load kernel modules."""
    async with node() as (env, kernel):
        await put_overlay(env, SHOP)
        await start(env)
        await set_members(env, "shop", {"b": PEER})
        await set_keys(env, ())

        assert kernel.guards == []
        assert kernel.calls == []
