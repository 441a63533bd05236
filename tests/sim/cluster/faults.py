"""The faults. Each strikes a machine, lasts for some seconds, and is then repaired."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from tests.sim.cluster.clones import clone
from tests.sim.cluster.cluster import Cluster
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.long_outages import switch_off_cluster, switch_off_machine
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.old_disks import set_disk_back
from tests.sim.cluster.world import wait_until

Fault = Callable[[Cluster, Machine, float], Awaitable[None]]

_DAY_S = 86_400
_CLOCK_JUMPS_S = (-3 * _DAY_S, -900, -120, 120, 900, 3 * _DAY_S, 80 * _DAY_S)
_STOP_TIMEOUT_S = 90.0  # systemd's default


async def kill_daemon(_cluster: Cluster, machine: Machine, duration_s: float) -> None:
    machine.daemon.process.kill()
    await asyncio.sleep(duration_s)
    machine.start_daemon()


async def restart_daemon(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Stop the daemon in order, as a package's upgrade does."""
    process = machine.daemon.process
    if process.is_alive:
        machine.restart_began_s = cluster.world.scheduler.now_s
    machine.daemon.terminate()
    machine.is_restarting = await wait_until(lambda: not process.is_alive, _STOP_TIMEOUT_S)
    process.kill()
    await asyncio.sleep(duration_s)
    machine.is_restarting = False
    machine.start_daemon()


async def kill_manager(_cluster: Cluster, machine: Machine, _duration_s: float) -> None:
    if machine.manager is not None:
        machine.manager.process.kill()


async def freeze(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Stop the daemon or the manager, as SIGSTOP or heavy swapping does."""
    child = cluster.world.random.choice([*filter(None, (machine.daemon, machine.manager))])
    child.process.freeze()
    await asyncio.sleep(duration_s)
    child.process.thaw()


async def cut_power(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    await _cut_power([machine], duration_s, cluster)


async def cut_all_power(cluster: Cluster, _machine: Machine, duration_s: float) -> None:
    """Cut the power of all machines, which return one by one."""
    await _cut_power(cluster.machines, duration_s, cluster)


async def _cut_power(machines: list[Machine], duration_s: float, cluster: Cluster) -> None:
    machines = [machine for machine in machines if machine.has_power]
    for machine in machines:
        machine.power_off()
    await asyncio.sleep(duration_s)
    for machine in cluster.world.random.sample(machines, len(machines)):
        machine.power_on()
        await asyncio.sleep(cluster.world.random.choice((0, 0.5, 2, 20)))


async def isolate(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Cut all links of a machine."""
    pairs = [(machine, other) for other in cluster.machines if other is not machine]
    await cut_links(cluster, pairs + [pair[::-1] for pair in pairs], duration_s)


async def cut_one_way(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Drop the packets of one direction between a machine and some others."""
    random, others = cluster.world.random, [m for m in cluster.machines if m is not machine]
    direction = random.choice((1, -1))
    peers = random.sample(others, random.randint(1, len(others)))
    await cut_links(cluster, [(machine, peer)[::direction] for peer in peers], duration_s)


async def cut_links(
    cluster: Cluster, pairs: list[tuple[Machine, Machine]], duration_s: float
) -> None:
    """Drop the packets from the first machine of each pair to the second."""
    cuts = [(source.address, destination.address) for source, destination in pairs]
    cluster.world.trace.add("fault", "drops packets", str(pairs))
    cluster.world.network.cuts += cuts
    for machine in (machine for pair in pairs for machine in pair):
        machine.outage_end_s = max(machine.outage_end_s, cluster.world.scheduler.now_s + duration_s)
    await asyncio.sleep(duration_s)
    for cut in cuts:
        cluster.world.network.cuts.remove(cut)


async def delay_packets(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    delays_s = cluster.world.network.delays_s
    delays_s[machine.address] = cluster.world.random.choice((0.02, 0.1, 0.4, 1.5))
    await asyncio.sleep(duration_s)
    delays_s.pop(machine.address, None)


async def break_disk(
    state: DiskState, _cluster: Cluster, machine: Machine, duration_s: float
) -> None:
    machine.disk.set_state(state)
    await asyncio.sleep(duration_s)
    machine.disk.set_state(DiskState.FINE)


async def jump_clock(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Set the wall clock ahead or back by minutes or days, and then correct it."""
    machine.clock_offset_s = cluster.world.random.choice(_CLOCK_JUMPS_S)
    cluster.world.trace.add("fault", "sets the clock", f"by {machine.clock_offset_s} s")
    await asyncio.sleep(duration_s)
    machine.clock_offset_s = 0


async def fail_loop(cluster: Cluster, machine: Machine, _duration_s: float) -> None:
    """Raise an error in a loop of the daemon or the manager."""
    if loops := machine.list_loops():
        supervisor, name = cluster.world.random.choice(loops)
        supervisor.fail(name)


async def run_older_manager(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Restart a manager without the calls of 0.4.0, so that it may lead newer nodes."""
    machine.missing_releases = ("0.4.0",)
    await kill_manager(cluster, machine, 0)
    await asyncio.sleep(5)
    if (leader := cluster.leader) is not None and leader is not machine:
        await kill_manager(cluster, leader, 0)
    await asyncio.sleep(duration_s)
    machine.missing_releases = ()
    await kill_manager(cluster, machine, 0)


async def crash_container(cluster: Cluster, machine: Machine, _duration_s: float) -> None:
    if running := machine.engine.list_running():
        machine.engine.end(cluster.world.random.choice(running), 1)


SHORT_FAULTS: dict[str, Fault] = {
    "kill daemon": kill_daemon,
    "restart daemon": restart_daemon,
    "kill manager": kill_manager,
    "freeze": freeze,
    "fail loop": fail_loop,
    "older manager": run_older_manager,
}
"""For a few seconds, these faults must not disturb the application."""

FAULTS: dict[str, Fault] = SHORT_FAULTS | {
    "power cut": cut_power,
    "power cut of all": cut_all_power,
    "off for months": switch_off_machine,
    "all off for months": switch_off_cluster,
    "isolate": isolate,
    "one-way cut": cut_one_way,
    "delay": delay_packets,
    "slow disk": partial(break_disk, DiskState.SLOW),
    "full disk": partial(break_disk, DiskState.FULL),
    "dead disk": partial(break_disk, DiskState.DEAD),
    "hung disk": partial(break_disk, DiskState.HUNG),
    "old disk": set_disk_back,
    "clock jump": jump_clock,
    "crash container": crash_container,
    "clone": clone,
}
