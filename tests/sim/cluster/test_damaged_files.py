"""A node's identity is damaged. tests/contract/test_damaged_files.py has its other files."""

import asyncio

import pytest

from agent.swarm.init import init
from skep.api.swarm_errors import AlreadyInSwarm
from skep.api.types.swarm import SwarmInitRequest
from tests.fakes.damage import DAMAGES, read_tree
from tests.manual.pages import example
from tests.sim.cluster.cluster import run_in
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.manager_steps import list_configs, write_config
from tests.sim.cluster.world import wait_until

_MEMBERSHIP = ("node.json", "node.json.copy")


async def prepare(cluster):
    """Return the only manager with a config, and a copy of its disk."""
    machine = cluster["m1"]
    await write_config(cluster, "kept")
    await asyncio.sleep(3)
    return machine, DiskSnapshot(machine)


async def boot_damaged(machine, snapshot, names, damage):
    """Start a machine with damaged files; return the content of its folder before the start."""
    machine.power_off()
    snapshot.write_to(machine)
    for name in names:
        DAMAGES[damage](machine.data_root / "swarm" / name)
    files = read_tree(machine.data_root / "swarm")
    machine.power_on()
    await asyncio.sleep(8)
    return files


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "names",
    [
        ("certificates/node.crt",),
        ("certificates/node.key",),
        ("certificates/root.crt",),
        ("keys.json",),
        _MEMBERSHIP,
    ],
    ids="+".join,
)
@simulated(managers=1)
async def test_node_names_the_damage_and_changes_nothing(cluster, names):
    machine, snapshot = await prepare(cluster)
    for damage in DAMAGES:
        files = await boot_damaged(machine, snapshot, names, damage)

        error = machine.daemon.membership.status.error
        assert ("missing" if damage == "missing" else "damaged") in error, damage
        with pytest.raises(AlreadyInSwarm):
            await run_in(machine.daemon.process, init(machine.daemon.env, SwarmInitRequest()))
        assert read_tree(machine.data_root / "swarm") == files, damage


@simulated(managers=1)
async def test_only_manager_starts_no_new_log(cluster):
    machine, snapshot = await prepare(cluster)

    files = await boot_damaged(machine, snapshot, ["raft.db"], "missing")

    assert "raft.db is missing" in machine.daemon.membership.status.error
    assert read_tree(machine.data_root / "swarm") == files


@pytest.mark.slow_cases
@pytest.mark.parametrize("name", _MEMBERSHIP)
@simulated(managers=1)
async def test_node_repairs_its_membership_from_the_other_copy(cluster, name):
    machine, snapshot = await prepare(cluster)
    for damage in DAMAGES:
        await boot_damaged(machine, snapshot, [name], damage)

        assert await list_configs(cluster, machine) == ["kept"], damage
        original, copy = (read_tree(machine.data_root / "swarm")[name] for name in _MEMBERSHIP)
        assert original == copy, damage


@simulated(managers=1)
async def test_handwritten_membership_brings_the_node_back(cluster):
    machine, snapshot = await prepare(cluster)
    await boot_damaged(machine, snapshot, _MEMBERSHIP, "missing")

    machine.power_off()
    addresses = dict.fromkeys(("10.0.0.1", "10.0.0.2"), machine.address)
    content = example("recovery.md", "node.json", addresses)
    (machine.data_root / "swarm/node.json").write_text(content)
    machine.power_on()
    await asyncio.sleep(10)

    assert await list_configs(cluster, machine) == ["kept"]
    assert await cluster.read_node_state(machine) == "ready"


@simulated(managers=1)
async def test_interrupted_init_leaves_nothing_behind(cluster):
    machine = Machine(cluster.world, "new", "192.0.2.9")
    directory, daemon = machine.data_root / "swarm", machine.daemon
    await asyncio.sleep(2)
    daemon.process.create_task(init(daemon.env, SwarmInitRequest(ListenAddr="0.0.0.0:2377")))
    assert await wait_until((directory / "raft.db").exists, 5, step_s=0.0001)
    machine.power_off()
    assert not (directory / "node.json").exists()

    machine.power_on()
    await asyncio.sleep(5)

    assert (directory.exists(), machine.daemon.membership.status.in_swarm) == (False, False)
