"""Disconnect running containers: record, /etc files and sandbox stay consistent after failures."""

from __future__ import annotations

import pytest

from engine.containers.connect import connect, disconnect
from skep.api.errors import SkepError
from skep.api.types.networks import NetworkConnectRequest, NetworkDisconnectRequest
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
@pytest.mark.parametrize("off", ["two", "shop_net"])
async def test_disconnect_is_atomic_across_a_daemon_crash(crash_point: int, off: str) -> None:
    """Once the disconnect is recorded, the next daemon completes it."""
    machine = Machine()
    first, container_id = await run_on_networks(machine, "one")
    await join_cluster(first)
    await connect(first.env, off, NetworkConnectRequest(Container=container_id))
    machine.effects_left = crash_point
    acknowledged = True
    try:
        await disconnect(first.env, off, NetworkDisconnectRequest(Container=container_id))
    except SkepError:
        acknowledged = False
    machine.effects_left = 0
    await first.kill()
    machine.effects_left = None

    second = await boot_daemon(machine)
    await run_ready_tasks()

    networks = networks_of(second, container_id)
    assert networks == {"bridge", "one"} if acknowledged else {"bridge", "one"} <= networks
    await second.kill()


@pytest.mark.parametrize("step", ["link.release", "routes"])
async def test_partly_failed_disconnect_still_removes_the_endpoint(step: str) -> None:
    """Kernel leftovers are removed with the sandbox; clients see the container as disconnected."""
    machine = Machine()
    daemon, container_id = await run_on_networks(machine, "one")
    machine.failing = {step}

    with pytest.raises(SkepError):
        await disconnect(daemon.env, "bridge", NetworkDisconnectRequest(Container=container_id))

    record = daemon.store.get(container_id)
    sandbox = daemon.env.networks.store.sandbox(container_id)
    assert sandbox is not None
    assert (
        ["one"]
        == [endpoint.network_name for endpoint in sandbox.endpoints]
        == list(record.endpoints)
    )
    machine.failing = set()
    await daemon.kill()
