"""Make a swarm: whole, or as if it had not been asked for."""

from __future__ import annotations

from dataclasses import replace

import msgspec
import pytest

from agent.core.addresses import NoSystemAddress
from agent.core.swarm_status import ManagerPhase, SwarmStatus
from agent.ports.manager_process import ManagerFailed, ManagerReady
from agent.swarm.init import InitTimedOut, init
from api.swarm_errors import AlreadyInSwarm
from api.types.swarm import SwarmInitRequest
from tests.unit.agent.swarm.harness import Bed


async def test_init_makes_a_manager_and_answers_its_id(bed: Bed) -> None:
    assert "self" == await init(bed.env, SwarmInitRequest(AutoLockManagers=True))

    assert ManagerPhase.SERVING is bed.status.manager
    orders = msgspec.json.decode(bed.launcher.launched[0][0].init)
    assert True is orders["Request"]["AutoLockManagers"]
    assert "here" == orders["Description"]["Hostname"]


async def test_a_second_init_is_refused(bed: Bed) -> None:
    await init(bed.env, SwarmInitRequest())

    with pytest.raises(AlreadyInSwarm):
        await init(bed.env, SwarmInitRequest())


async def test_an_init_without_an_address_starts_nothing(bed: Bed) -> None:
    bed.interfaces.clear()

    with pytest.raises(NoSystemAddress):
        await init(bed.env, SwarmInitRequest())

    assert SwarmStatus() == bed.status
    assert not bed.launcher.launched


async def test_an_init_that_the_manager_refuses_leaves_nothing(bed: Bed) -> None:
    bed.launcher.words = [ManagerFailed("invalid spec", 400)]

    with pytest.raises(ManagerFailed, match="invalid spec"):
        await init(bed.env, SwarmInitRequest())

    assert SwarmStatus() == bed.status
    assert "clear" == bed.file.history[-1]


async def test_a_forced_init_takes_the_old_state_over(bed: Bed) -> None:
    await init(bed.env, SwarmInitRequest())

    await init(bed.env, SwarmInitRequest(ForceNewCluster=True))

    assert [False, True] == [each.force_new_cluster for each, _ in bed.launcher.launched]
    assert 1 == bed.file.history.count("clear"), "the state of before is what it is about"


async def test_a_forced_init_that_fails_leaves_the_manager_as_it_was(bed: Bed) -> None:
    await init(bed.env, SwarmInitRequest())
    bed.file.has_log = True
    bed.launcher.words = [ManagerFailed("damaged"), ManagerReady("self", locked=False)]

    with pytest.raises(ManagerFailed, match="damaged"):
        await init(bed.env, SwarmInitRequest(ForceNewCluster=True))

    assert bed.membership.node is not None
    await bed.membership.node.wait_ready()
    assert not bed.launcher.launched[-1][0].force_new_cluster


@pytest.mark.parametrize("advertise", ["198.51.100.7", "10.0.0.9:3377"])
async def test_init_does_not_dial_the_advertised_address(bed: Bed, advertise: str) -> None:
    await init(bed.env, SwarmInitRequest(AdvertiseAddr=advertise))

    assert bed.leader.registrations[0].manager_address.startswith(advertise)


async def test_init_without_session_ends_with_reason_and_leaves_nothing(bed: Bed) -> None:
    env = replace(bed.env, new_node=bed.new_node_without_session, manager_timeout_s=0.05)

    with pytest.raises(InitTimedOut, match=r"not ready after 0.05 s \(\w"):
        await init(env, SwarmInitRequest())

    assert bed.status == SwarmStatus()
    assert not bed.membership.lock.locked()
