"""`docker swarm init` either succeeds or leaves no state behind."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from ipaddress import ip_address

import msgspec
import pytest

from agent.hooks import Hooks
from agent.host.core.addresses import Interface, NoSystemAddress
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.env import MembershipBusy
from agent.swarm.init import InitTimedOut, init
from agent.swarm.leave import leave
from agent.swarm.node import SwarmNode
from agent.swarm.ports.manager import ManagerFailed, ManagerReady
from skep.api.errors import Internal
from skep.api.swarm_errors import AlreadyInSwarm
from skep.api.types.swarm import SwarmInitRequest
from skep.process.components import Components
from tests.support.waiting import step_until
from tests.unit.agent.swarm.harness import SwarmHarness


async def test_init_starts_manager_and_returns_node_id(harness: SwarmHarness) -> None:
    assert await init(harness.env, SwarmInitRequest(AutoLockManagers=True)) == "self"

    assert ManagerPhase.SERVING is harness.status.manager
    init_input = msgspec.json.decode(harness.launcher.launched[0][0].init)
    assert True is init_input["Request"]["AutoLockManagers"]
    assert init_input["Description"]["Hostname"] == "here"


async def test_a_second_init_is_refused(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())

    with pytest.raises(AlreadyInSwarm):
        await init(harness.env, SwarmInitRequest())


async def test_init_without_address_starts_nothing(harness: SwarmHarness) -> None:
    harness.interfaces.clear()

    with pytest.raises(NoSystemAddress):
        await init(harness.env, SwarmInitRequest())

    assert harness.status == SwarmStatus()
    assert not harness.launcher.launched


async def test_init_refused_by_manager_leaves_no_state(harness: SwarmHarness) -> None:
    harness.launcher.outcomes = [ManagerFailed("invalid spec", 400)]

    with pytest.raises(ManagerFailed, match="invalid spec"):
        await init(harness.env, SwarmInitRequest())

    assert harness.status == SwarmStatus()
    assert harness.file.history[-1] == "clear"


async def test_force_new_cluster_keeps_old_state(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())

    await init(harness.env, SwarmInitRequest(ForceNewCluster=True))

    assert [arguments.force_new_cluster for arguments, _ in harness.launcher.launched] == [
        False,
        True,
    ]
    assert harness.file.history.count("clear") == 1, "the old state must survive"


async def test_failed_force_new_cluster_resumes_old_manager(harness: SwarmHarness) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.file.has_log = True
    harness.launcher.outcomes = [ManagerFailed("damaged"), ManagerReady("self", locked=False)]

    with pytest.raises(ManagerFailed, match="damaged"):
        await init(harness.env, SwarmInitRequest(ForceNewCluster=True))

    assert harness.membership.node is not None
    await harness.membership.node.wait_ready()
    assert not harness.launcher.launched[-1][0].force_new_cluster


@pytest.mark.parametrize("error", [Internal("no disk"), OSError(), asyncio.CancelledError()])
async def test_force_new_cluster_resumes_old_manager_after_any_error(
    harness: SwarmHarness, error: BaseException
) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.file.has_log = True
    errors = [error]

    async def fail_once(state: SavedNodeState) -> SwarmNode:
        if errors:
            raise errors.pop()
        return await harness.env.new_node(state)

    with pytest.raises(type(error)):
        await init(replace(harness.env, new_node=fail_once), SwarmInitRequest(ForceNewCluster=True))

    assert harness.membership.node is not None
    await harness.membership.node.wait_ready()
    assert harness.status.manager is ManagerPhase.SERVING


async def test_force_new_cluster_resumes_old_manager_after_its_node_crashes(
    harness: SwarmHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    await init(harness.env, SwarmInitRequest())
    harness.file.has_log = True

    async def fail_once(_state: SavedNodeState) -> None:
        monkeypatch.undo()
        raise ValueError

    monkeypatch.setattr(harness.file, "save", fail_once)
    with pytest.raises(ExceptionGroup):
        await init(harness.env, SwarmInitRequest(ForceNewCluster=True))

    assert harness.membership.node is not None
    await harness.membership.node.wait_ready()
    assert harness.status.manager is ManagerPhase.SERVING


@pytest.mark.parametrize("advertise", ["198.51.100.7", "10.0.0.9:3377"])
async def test_init_does_not_dial_the_advertised_address(
    harness: SwarmHarness, advertise: str
) -> None:
    await init(harness.env, SwarmInitRequest(AdvertiseAddr=advertise))

    assert harness.leader.registrations[0].manager_address.startswith(advertise)


async def test_init_without_session_ends_with_reason_and_leaves_nothing(
    harness: SwarmHarness,
) -> None:
    env = replace(harness.env, new_node=harness.new_node_without_session, manager_timeout_s=0.05)

    with pytest.raises(InitTimedOut, match=r"not ready after 0.05 s \(\w"):
        await init(env, SwarmInitRequest())

    assert harness.status == SwarmStatus()
    assert not harness.membership.lock.locked()


async def test_force_new_cluster_without_session_ends_as_soon_as_an_init(
    harness: SwarmHarness,
) -> None:
    await init(harness.env, SwarmInitRequest())
    env = replace(harness.env, new_node=harness.new_node_without_session, manager_timeout_s=0.05)

    with pytest.raises(InitTimedOut, match=r"not ready after 0.05 s"):
        await init(env, SwarmInitRequest(ForceNewCluster=True))


async def test_leave_does_not_hang_behind_a_slow_init(harness: SwarmHarness) -> None:
    harness.launcher.may_report.clear()
    slow_init = asyncio.create_task(init(harness.env, SwarmInitRequest()))
    await step_until(harness.membership.lock.locked)

    with pytest.raises(MembershipBusy, match="an init has not ended"):
        await leave(replace(harness.env, manager_timeout_s=0.01), force=True)

    harness.launcher.may_report.set()
    assert await slow_init == "self"


async def test_init_waits_for_a_slow_manager_and_does_not_blame_the_address(
    harness: SwarmHarness,
) -> None:
    harness.launcher.may_report.clear()
    env = replace(harness.env, manager_timeout_s=0.01, recovery_timeout_s=0.05)

    with pytest.raises(
        InitTimedOut, match=r"after 0.05 s \(the manager is still starting"
    ) as caught:
        await init(env, SwarmInitRequest())

    assert "--listen-addr" not in caught.value.message
    assert harness.status == SwarmStatus()


@pytest.mark.parametrize(
    ("reason", "blames_address", "blames_speed"),
    [
        ("failed to connect to 10.0.0.1:2377: Connection refused", True, False),
        ("failed to connect to 10.0.0.1:2377: no answer within 5 s", False, True),
        ("no session with a manager: Deadline Exceeded", False, True),
        ("the disk is full", False, False),
    ],
)
def test_advice_after_a_time_out_fits_its_reason(
    reason: str, blames_address: bool, blames_speed: bool
) -> None:
    message = InitTimedOut(60, reason).message

    assert ("--listen-addr" in message, "too slow" in message) == (blames_address, blames_speed)


async def test_cancelled_init_removes_the_settings_that_it_applied(harness: SwarmHarness) -> None:
    is_applying = asyncio.Event()

    async def apply_policy(_message) -> None:
        is_applying.set()
        await asyncio.Event().wait()

    async def new_node(state: SavedNodeState) -> SwarmNode:
        node = await harness.env.new_node(state)
        node.set_features([Hooks(on_settings=apply_policy)], Components())
        return node

    task = asyncio.create_task(init(replace(harness.env, new_node=new_node), SwarmInitRequest()))
    await is_applying.wait()

    task.cancel()
    await asyncio.wait({task})

    assert (harness.status, harness.removed) == (SwarmStatus(), ["self"])


async def test_forced_new_cluster_keeps_the_addresses_that_the_workers_know(
    harness: SwarmHarness,
) -> None:
    harness.interfaces.append(Interface("eth1", (ip_address("192.168.0.9"),)))
    harness.launcher.outcomes *= 2
    await init(harness.env, SwarmInitRequest(AdvertiseAddr="eth1"))

    await init(harness.env, SwarmInitRequest(ListenAddr="0.0.0.0:2377", ForceNewCluster=True))

    assert harness.file.state.advertise == "192.168.0.9:2377"
