"""Connect running containers: record, /etc files and sandbox stay consistent after failures."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from engine.containers.connect import connect
from engine.containers.record import ContainerRecord
from engine.containers.start import start
from engine.containers.stop import stop
from engine.networks.create import create as create_network
from skep.api.errors import Internal, SkepError
from skep.api.types.networks import NetworkConnectRequest, NetworkCreateRequest
from tests.fakes.node import Machine
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.networked import (
    CRASH_POINTS,
    boot_daemon,
    join_cluster,
    networks_of,
    run_on_networks,
)


@pytest.mark.parametrize("crash_point", CRASH_POINTS)
@pytest.mark.parametrize("to", ["two", "shop_net"])
async def test_connect_is_atomic_across_a_daemon_crash(crash_point: int, to: str) -> None:
    """The next daemon rolls back a connect that the container's record lacks."""
    machine = Machine()
    first, container_id = await run_on_networks(machine, "one")
    await join_cluster(first)
    machine.effects_left = crash_point
    acknowledged = True
    try:
        await connect(first.env, to, NetworkConnectRequest(Container=container_id))
    except SkepError:
        acknowledged = False
    machine.effects_left = 0
    await first.kill()
    machine.effects_left = None

    second = await boot_daemon(machine)
    await run_ready_tasks()

    networks = networks_of(second, container_id)
    assert networks == {"bridge", "one", to} if acknowledged else {"bridge", "one"} <= networks
    await second.kill()


async def test_connect_is_rolled_back_if_the_record_cannot_be_written() -> None:
    machine = Machine()
    daemon, container_id = await run_on_networks(machine)
    put = daemon.store.put
    daemon.store.put = _refuse_once(put)  # type: ignore[method-assign]  # a disk that is full, once

    with pytest.raises(SkepError, match="disk is full"):
        await connect(daemon.env, "one", NetworkConnectRequest(Container=container_id))

    assert networks_of(daemon, container_id) == {"bridge"}
    await connect(daemon.env, "one", NetworkConnectRequest(Container=container_id))
    assert networks_of(daemon, container_id) == {"bridge", "one"}
    await daemon.kill()


def _refuse_once(put: Callable[[ContainerRecord], Awaitable[None]]) -> Any:
    refused: list[bool] = []

    async def refusing(record: ContainerRecord) -> None:
        if not refused:
            refused.append(True)
            raise Internal("database or disk is full")
        await put(record)

    return refusing


async def test_network_may_be_named_like_another_networks_id() -> None:
    """The id wins, and a container stays on both networks across a restart."""
    machine = Machine()
    daemon, container_id = await run_on_networks(machine)
    one = daemon.env.networks.store.get("one")
    other = await create_network(daemon.env.networks, NetworkCreateRequest(Name=one.id))
    assert daemon.env.networks.store.get(one.id) is one

    for ref in (other.Id, "one"):
        await connect(daemon.env, ref, NetworkConnectRequest(Container=container_id))

    assert networks_of(daemon, container_id) == {"bridge", other.Id, "one"}
    await stop(daemon.env, container_id, timeout_s=0)
    await run_ready_tasks()
    await start(daemon.env, container_id)
    await run_ready_tasks()
    assert networks_of(daemon, container_id) == {"bridge", other.Id, "one"}
    await daemon.kill()
