"""User-defined bridges on the real kernel."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from engine.networks.create import create
from engine.networks.inspect import inspect
from engine.networks.open_sandbox import open_sandbox
from engine.networks.remove import NetworkInUse, remove
from engine.networks.subnets import PoolOverlaps
from skep.api.errors import SkepError
from skep.api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest
from tests.integration.node.network_harness import NetworkHarness, create_harness, request, run


@pytest.fixture
async def harness() -> AsyncIterator[NetworkHarness]:
    """Yield a networking harness."""
    networking = await create_harness()
    try:
        yield networking
    finally:
        await networking.destroy()


def network_request(
    name: str, *subnets: str, ipv6: bool = False, bridge: str | None = None
) -> NetworkCreateRequest:
    """Return a request for a network with these subnets and bridge name."""
    pools = IPAM(Config=[IPAMConfig(Subnet=subnet) for subnet in subnets])
    options = None if bridge is None else {"com.docker.network.bridge.name": bridge}
    return NetworkCreateRequest(Name=name, IPAM=pools, EnableIPv6=ipv6, Options=options)


def can_ping(namespace: str, address: str) -> bool:
    """Return whether an address answers a ping from a namespace."""
    result = run("nsenter", f"--net={namespace}", "busybox", "ping", "-c1", "-W1", address)
    return result.returncode == 0


async def test_dual_stack_network_carries_both_families(harness: NetworkHarness) -> None:
    """A container on two networks has an interface on each."""
    await create(harness.env, network_request("dual", "10.214.1.0/24", "fd00:d214::/64", ipv6=True))

    first = await open_sandbox(harness.env, request("a1", bridge="", dual=""))
    second = await open_sandbox(harness.env, request("a2", dual=""))

    endpoint = first.endpoints["dual"]
    assert can_ping(second.netns_path, endpoint.IPAddress)
    assert can_ping(second.netns_path, endpoint.GlobalIPv6Address)
    network = await inspect(harness.env, "dual")
    assert set(network.Containers or ()) == {"a1", "a2"}


async def test_networks_are_isolated_from_one_another(harness: NetworkHarness) -> None:
    """Unpublished ports are unreachable from another bridge."""
    await create(harness.env, network_request("other", "10.214.2.0/24"))

    first = await open_sandbox(harness.env, request("a1"))
    second = await open_sandbox(harness.env, request("a2", other=""))

    assert not can_ping(second.netns_path, first.endpoints["bridge"].IPAddress)


async def test_network_in_use_is_kept_and_an_unused_one_is_fully_removed(
    harness: NetworkHarness,
) -> None:
    """Its bridge and its table elements are deleted."""
    before = run("nft", "list", "table", "inet", harness.settings.firewall_table).stdout
    await create(harness.env, network_request("mine", "10.214.3.0/24"))
    await open_sandbox(harness.env, request("a1", mine=""))
    bridge = harness.env.store.get("mine").bridge

    with pytest.raises(NetworkInUse):
        await remove(harness.env, "mine")
    await harness.restart([])
    await remove(harness.env, "mine")

    assert run("ip", "link", "show", bridge).returncode != 0
    assert before == run("nft", "list", "table", "inet", harness.settings.firewall_table).stdout


async def test_overlapping_subnets_are_refused(harness: NetworkHarness) -> None:
    """No network is created."""
    await create(harness.env, network_request("mine", "10.214.4.0/24"))

    with pytest.raises(PoolOverlaps):
        await create(harness.env, network_request("yours", "10.214.0.0/16"))

    assert harness.env.store.find("yours") is None


@pytest.mark.parametrize("part", ["firewall", "records"])
async def test_failed_creation_leaves_nothing(harness: NetworkHarness, part: str) -> None:
    """Neither a bridge nor a record remains."""
    bridge = f"{harness.settings.bridge}x"
    if part == "firewall":
        run("nft", "delete", "table", "inet", harness.settings.firewall_table)
    else:
        harness.records.is_failing = True

    with pytest.raises(SkepError):
        await create(harness.env, network_request("mine", "10.214.5.0/24", bridge=bridge))

    harness.records.is_failing = False
    assert harness.env.store.find("mine") is None
    assert run("ip", "link", "show", bridge).returncode != 0
