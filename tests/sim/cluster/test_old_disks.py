"""Machines whose disk goes back to a snapshot."""

import asyncio

from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.test_managers import list_configs, write_config
from tests.sim.cluster.world import wait_until
from tests.stateful.data.steps import Files


@simulated(managers=1)
async def test_machine_boots_with_the_state_and_the_volumes_of_its_snapshot(cluster):
    machine = cluster["m1"]
    await write_config(cluster, "before")
    machine.engine.volumes["data"] = Files(writes=[1])
    snapshot = DiskSnapshot(machine)

    for _ in range(2):
        await write_config(cluster, "after")
        machine.engine.volumes["data"].writes.append(2)
        snapshot.boot(machine)
        assert await wait_until(lambda: cluster.leader, 20)
        await asyncio.sleep(5)

        assert await list_configs(cluster, machine) == ["before"]
        assert machine.engine.volumes["data"].writes == [1]
        assert await cluster.read_node_state(machine) == "ready"
