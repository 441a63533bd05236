"""A node follows the addresses that Skep chose, and reports the loss of the others."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address

import msgspec
import pytest

from agent.host.core.addresses import Interface
from agent.swarm.address_watcher import check_addresses, update_saved_addresses
from agent.swarm.bootstrap import ResumeSwarm
from agent.swarm.core.node_state import AddressSources, KnownManager, SavedNodeState
from agent.swarm.init import init
from agent.swarm.ports.manager import ManagerReady
from agent.swarm.resume import resume
from skep.api.types.swarm import SwarmInitRequest
from tests.fakes.manager_api import FakeManagerResponse
from tests.fakes.manager_process import FakeLauncher
from tests.unit.agent.swarm.harness import REMOTE, SELF, SwarmHarness

AUTOMATIC = AddressSources(advertise="eth0", is_automatic=True)
WORKER = SavedNodeState(
    listen="0.0.0.0:2377",
    advertise=SELF,
    local="10.0.0.9",
    managers=(KnownManager("m1", REMOTE),),
    sources=AUTOMATIC,
)
ONLY_MANAGER = msgspec.structs.replace(WORKER, managers=(KnownManager("self", SELF),))


def set_interfaces(harness: SwarmHarness, **addresses: str) -> None:
    harness.interfaces = [
        Interface(name, tuple(map(ip_address, text.split()))) for name, text in addresses.items()
    ]


async def check(harness: SwarmHarness) -> tuple[SavedNodeState | None, list[str]]:
    """Check once; return the saved state and the messages of the problems."""
    assert harness.membership.node is not None
    await check_addresses(harness.env, harness.membership.node, await harness.env.list_addresses())
    return harness.file.state, [problem.message for problem in harness.membership.address_problems]


@pytest.mark.parametrize("advertise", ["", "eth0", "eth0:2377"])
async def test_running_manager_restarts_with_the_new_address(
    harness: SwarmHarness, advertise: str
) -> None:
    await init(harness.env, SwarmInitRequest(AdvertiseAddr=advertise))
    old_node = harness.membership.node
    set_interfaces(harness, eth0="10.0.0.77")

    state, problems = await check(harness)

    assert state is not None
    assert (state.advertise, state.local, problems) == ("10.0.0.77:2377", "10.0.0.77", [])
    assert harness.membership.node is not old_node


async def test_listen_and_data_path_follow_their_own_interfaces(harness: SwarmHarness) -> None:
    set_interfaces(harness, eth0="10.0.0.9", wg0="10.9.0.1")
    request = SwarmInitRequest(AdvertiseAddr="10.0.0.9", ListenAddr="eth0", DataPathAddr="wg0")
    await init(harness.env, request)
    set_interfaces(harness, eth0="10.0.0.9", wg0="10.9.0.2")

    state, _ = await check(harness)

    assert state is not None
    assert (state.listen, state.advertise, state.data_path) == (SELF, SELF, "10.9.0.2")


async def test_given_address_stays_and_is_reported_until_it_returns(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest(AdvertiseAddr="10.0.0.9"))
    before = harness.file.state
    set_interfaces(harness, eth0="10.0.0.77")

    state, (problem,) = await check(harness)

    assert state == before
    assert "no longer has the node's address 10.0.0.9" in problem
    set_interfaces(harness, eth0="10.0.0.9")
    assert await check(harness) == (before, [])


async def test_lost_data_path_address_is_reported(harness: SwarmHarness) -> None:
    set_interfaces(harness, eth0="10.0.0.9", wg0="10.9.0.1")
    await init(harness.env, SwarmInitRequest(AdvertiseAddr="eth0", DataPathAddr="10.9.0.1"))
    set_interfaces(harness, eth0="10.0.0.9", wg0="10.9.0.2")

    _, (problem,) = await check(harness)

    assert "no longer has the node's address 10.9.0.1" in problem


async def test_address_of_a_nat_router_is_no_problem(harness: SwarmHarness) -> None:
    harness.file.state = SavedNodeState(listen="0.0.0.0:2377", advertise=SELF, local="192.168.0.2")
    set_interfaces(harness, eth0="192.168.0.3")
    await resume(harness.env)

    assert (await check(harness))[1] == []


async def test_manager_with_autolock_is_not_locked_by_a_change(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())
    response = FakeManagerResponse(content=b'{"UnlockKey": "SWMKEY-1-x"}')
    harness.manager.responses[b"GET", b"/swarm/unlockkey"] = response
    node = harness.membership.node
    set_interfaces(harness, eth0="10.0.0.77")

    _, (problem,) = await check(harness)

    assert harness.membership.node is node
    assert "docker swarm unlock" in problem


async def test_file_of_an_earlier_release_keeps_its_address(harness: SwarmHarness) -> None:
    content = b'{"listen":"0.0.0.0:2377","advertise":"10.0.0.9:2377","local":"10.0.0.9"}'
    state = msgspec.json.decode(content, type=SavedNodeState)
    set_interfaces(harness, eth0="10.0.0.77")

    assert await update_saved_addresses(harness.env, state) == state


@pytest.mark.parametrize(
    ("interfaces", "down_links", "expected"),
    [
        ({"eth0": "10.0.0.77", "eth1": "192.0.2.1"}, set(), "10.0.0.77:2377"),
        ({"eth0": "10.0.0.77 10.0.0.9"}, set(), SELF),
        ({"eth0": "10.0.0.77 10.0.0.78"}, set(), SELF),
        ({"eth0": "fd00::9 169.254.0.9"}, set(), SELF),
        ({"eth0": "", "eth1": "192.0.2.1"}, set(), SELF),
        ({"eth1": "192.0.2.1"}, {"eth0"}, SELF),
        ({"ens3": "10.0.0.77"}, set(), "10.0.0.77:2377"),
    ],
)
async def test_only_manager_takes_only_a_certain_successor_at_its_start(
    harness: SwarmHarness, interfaces: dict[str, str], down_links: set[str], expected: str
) -> None:
    set_interfaces(harness, **interfaces)
    harness.down_links = down_links

    state = await update_saved_addresses(harness.env, ONLY_MANAGER)

    assert (state.advertise, state.managers) == (expected, (KnownManager("self", expected),))


async def test_worker_changes_its_interface_only_if_a_manager_answers_there(
    harness: SwarmHarness,
) -> None:
    harness.file.state = WORKER
    set_interfaces(harness, eth1="192.0.2.1")
    await resume(harness.env)

    state, (problem,) = await check(harness)
    assert state == WORKER
    assert "eth0 has no single address" in problem

    harness.connected_source = "192.0.2.1"
    state, problems = await check(harness)
    assert state is not None
    assert (state.advertise, state.sources.advertise, problems) == ("192.0.2.1:2377", "eth1", [])


async def test_containers_that_wait_for_networks_follow_the_new_node(harness: SwarmHarness) -> None:
    """The new node is locked, so the wait ends without networks."""
    harness.launcher = FakeLauncher([ManagerReady("self", locked=True)])
    harness.membership.node = await harness.new_node_without_session(WORKER)
    waiting = asyncio.create_task(harness.membership.wait_for_networks())
    await asyncio.sleep(0)

    successor = await harness.new_node_without_session(WORKER)
    successor.start(ResumeSwarm())
    harness.membership.replace_node(successor)

    assert not await waiting
