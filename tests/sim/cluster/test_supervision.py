"""An error in a loop leaves heartbeats, tasks and the manager running."""

import asyncio

import pytest

from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Rule
from tests.sim.cluster.world import wait_until

# Longer than the leader waits for a node's heartbeat.
OBSERVATION_S = 20


@pytest.mark.slow
@simulated(managers=1, workers=1)
async def test_each_loop_of_node_and_leader_restarts_and_shows_in_status(cluster):
    shop, oracle = await install_shop(cluster)
    machine = cluster["m1"]
    loops, manager = machine.list_loops(), machine.manager
    assert {"session", "health checks", "sessions", "schedule"} <= {name for _, name in loops}

    with oracle.expect(Rule.CONTAINERS_STAY):
        for supervisor, name in loops:
            failed = supervisor.running[name]
            supervisor.fail(name)
            await asyncio.sleep(2)
            assert supervisor.running[name] is not failed, name
        await asyncio.sleep(OBSERVATION_S)

    assert (machine.manager, manager.is_serving) == (manager, True)
    assert [step for step in cluster.world.trace.steps if step.event == "node.down"] == []
    for supervisor, name in loops:
        assert name in {failure.loop for failure in supervisor.list_failures()}
    assert "loop-failed" in {problem.Reason for problem in (await cluster.read_overview()).Problems}
    await shop.deploy()
    await wait_converged(cluster, shop)


@simulated(managers=1, workers=1)
async def test_daemon_whose_vital_loop_ends_exits_and_returns_to_its_containers(cluster):
    shop, oracle = await install_shop(cluster, {Rule.CONTAINERS_STAY})
    machine = cluster["w1"]
    daemon = machine.daemon

    with oracle.expect(Rule.CONTAINERS_STAY):
        daemon.fail_vital_loop()
        assert await wait_until(lambda: machine.daemon is not daemon, 10)
        await asyncio.sleep(OBSERVATION_S)
        await wait_converged(cluster, shop)
