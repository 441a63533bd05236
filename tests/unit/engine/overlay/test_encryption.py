"""Encrypted networks as they come and go on a node: guarded first, keyed when keys are told."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import cast

import pytest
from msgspec.structs import replace

from api.types.networks import EndpointIPAMConfig, EndpointSettings
from api.types.overlay import Member, OverlayKey
from engine.core.overlay.overlay import EncryptionUnavailable
from engine.networks.close_sandbox import close_sandbox
from engine.networks.open_sandbox import open_sandbox
from engine.networks.sandbox import SandboxRequest
from engine.overlay.encryption import is_rekeying_due, set_keys
from engine.overlay.env import OverlayEnv
from engine.overlay.networks import put_overlay, set_members
from tests.fakes.cluster import SHOP
from tests.fakes.node import Daemon, Machine
from tests.fakes.overlay import FakeEncryption

KEYS = [OverlayKey(clock, bytes([clock]) * 32) for clock in (1, 2, 3)]
PEER = Member(
    id="b", names=("b",), addresses=("10.0.7.3",), node_id="n2", node_address="198.51.100.2"
)


@asynccontextmanager
async def node() -> AsyncIterator[tuple[OverlayEnv, FakeEncryption]]:
    """Lend a node that knows an encrypted network, and its kernel."""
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
    env.state.placed.add("box")
    wish = EndpointSettings(IPAMConfig=EndpointIPAMConfig(IPv4Address="10.0.7.2"))
    request = SandboxRequest(
        container_id="box", container_name="box", hostname="box", endpoints={"shop": wish}
    )
    await open_sandbox(env.networks, request)


def policies(kernel: FakeEncryption) -> set[str]:
    """Return the peers that packets are encrypted for."""
    return {peer for _, peer, _ in kernel.associations.policies}


async def test_where_the_kernel_cannot_encrypt_nothing_is_opened() -> None:
    """The reason is in the error."""
    async with node() as (env, kernel):
        kernel.lack = "its kernel has no ESP"

        with pytest.raises(EncryptionUnavailable, match=r"cannot encrypt: its kernel has no ESP;"):
            await start(env)

        assert await env.namespaces.keys() == set()
        assert kernel.guards == []


async def test_a_network_is_guarded_without_peers_and_without_keys() -> None:
    """A network with one endpoint takes in nothing either (CVE-2023-28842)."""
    async with node() as (env, kernel):
        await start(env)

        assert kernel.vnis == {tunnel.vni for tunnel in SHOP.overlay.tunnels}
        assert policies(kernel) == set()


async def test_peers_and_keys_may_come_in_any_order() -> None:
    """And both may go."""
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


async def test_the_guard_goes_with_the_last_container() -> None:
    """And the associations with it."""
    async with node() as (env, kernel):
        await start(env)
        await set_members(env, "shop", {"b": PEER})
        await set_keys(env, KEYS)

        await close_sandbox(env.networks, "box")

        assert kernel.vnis == set()
        assert not kernel.associations.states


async def test_a_key_is_worn_when_half_of_its_packets_are_sent() -> None:
    """A sequence number never comes twice: the kernel would rather send nothing."""
    async with node() as (env, kernel):
        kernel.sent = 1 << 31
        assert not await is_rekeying_due(env)
        await start(env)
        assert await is_rekeying_due(env)
        kernel.sent -= 1
        assert not await is_rekeying_due(env)


async def test_a_node_without_encrypted_networks_asks_its_kernel_for_nothing() -> None:
    """No module is loaded for what is not used."""
    async with node() as (env, kernel):
        await put_overlay(env, SHOP)
        await start(env)
        await set_members(env, "shop", {"b": PEER})
        await set_keys(env, ())

        assert kernel.guards == []
        assert kernel.calls == []
