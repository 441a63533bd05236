"""The fault "clone": a copy of a machine's disk boots with another address, beside the original."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from agent.swarm.leave import leave
from skep.api.types.monitoring.node_health import BrokenPath
from skep.api.types.monitoring.overview import Finding
from skep.process.tasks import wait_first
from tests.sim.cluster.cluster import ApiError, Cluster, run_in
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.disk_snapshot import DiskSnapshot
from tests.sim.cluster.engine import Container
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Rule
from tests.sim.cluster.scheduler import ProcessState
from tests.sim.cluster.world import wait_until

_NOTICE_S = 30.0
_FORGET_S = 600.0


class CloneMachine(Machine):
    """A machine outside `Cluster.machines`, which is off until `power_on`.

    is_forbidden:  the run fails if it starts a container or a manager.
    """

    def __init__(self, cluster: Cluster, snapshot: DiskSnapshot, *, is_forbidden: bool = True):
        world = cluster.world
        number = world.clone_count = world.clone_count + 1
        super().__init__(world, f"clone{number}", f"198.51.100.{number}")
        self.power_off()
        snapshot.write_to(self)
        self.is_forbidden = is_forbidden
        self.on_container_change = self._check_container

    @property
    def refusal(self) -> str:
        """The error of its `docker info`, if it is refused."""
        return self.daemon.membership.error if self.daemon.membership.clone else ""

    def list_broken_paths(self) -> list[BrokenPath]:
        """Peers learn its address only from its session."""
        return super().list_broken_paths() if self.node and self.node.status.has_session else []

    async def launch(self, arguments):
        if self.is_forbidden:
            self._world.fail(Rule.CLONE_IS_IDLE, f"{self} starts a manager")
        return await super().launch(arguments)

    def _check_container(self, _machine: Machine, container: Container) -> None:
        if container.is_running and self.is_forbidden:
            self._world.fail(Rule.CLONE_IS_IDLE, f"{container} runs on {self}")


def boot_clone(cluster: Cluster, original: Machine, *, is_forbidden: bool = True) -> CloneMachine:
    """Start a copy of a machine's present disk."""
    clone = CloneMachine(cluster, DiskSnapshot(original), is_forbidden=is_forbidden)
    clone.power_on()
    return clone


async def list_findings(cluster: Cluster, reason: str) -> list[Finding]:
    """Return the leader's findings with a reason. Errors: ApiError."""
    overview = await cluster.read_overview(cluster.leader)
    return [finding for finding in overview.Problems if finding.Reason == reason]


async def clone(cluster: Cluster, machine: Machine, duration_s: float) -> None:
    """Run a clone for a while, and then let it leave, or switch it off.

    A clone rightly takes the place of a machine that is gone, which would break the rules for data.
    So if another fault hits the original before the clone is refused, the clone is switched off.
    """
    if not _is_present(cluster, machine):
        return
    copy = boot_clone(cluster, machine)
    await wait_until(lambda: copy.refusal or not _is_present(cluster, machine), _NOTICE_S, 0.05)
    if copy.refusal:
        await _check_named(cluster, machine, copy)
        await asyncio.sleep(duration_s)
        if cluster.world.random.random() < 0.5:
            await run_in(copy.daemon.process, leave(copy.daemon.env, force=True))
            await asyncio.sleep(2)
    elif _is_present(cluster, machine):
        cluster.world.fail(Rule.CLONE_IS_NAMED, f"{copy} is not refused")
    copy.power_off()
    async with asyncio.timeout(_FORGET_S):
        await _wait_for_status(cluster, machine, copy, is_named=False)


async def _check_named(cluster: Cluster, machine: Machine, copy: CloneMachine) -> None:
    leader = cluster.leader

    async def is_disturbed() -> bool:
        return await wait_until(
            lambda: cluster.leader is not leader or not _is_present(cluster, machine), _NOTICE_S
        )

    if await wait_first(is_disturbed(), _wait_for_status(cluster, machine, copy)) is False:
        cluster.world.fail(Rule.CLONE_IS_NAMED, f"status does not name {machine} and {copy}")


async def _wait_for_status(
    cluster: Cluster, machine: Machine, copy: CloneMachine, *, is_named: bool = True
) -> None:
    words = f"at {machine.address},", f"at {copy.address} "
    while True:
        with suppress(ApiError):
            overview = await cluster.read_overview(cluster.leader)
            messages = (f.Message for f in overview.Problems if f.Reason == "node-cloned")
            has_words = any(all(word in message for word in words) for message in messages)
            if has_words == is_named and not overview.IsStale:
                return
        await asyncio.sleep(3)


def _is_present(cluster: Cluster, machine: Machine) -> bool:
    """Return whether a machine has a session with a leader, and both can answer for it."""
    network, leader, node = cluster.world.network, cluster.leader, machine.node
    if leader is None or node is None or node._session is None or node._session.link is None:
        return False
    processes = [machine.daemon.process, leader.manager.process]
    if node.status.is_manager:
        if machine not in cluster.list_managers():
            return False
        processes.append(machine.manager.process)
    return not (
        any(process.state is ProcessState.FROZEN for process in processes)
        or any(machine.address in cut for cut in network.cuts)
        or network.delays_s.keys() & {machine.address, leader.address}
        or machine.clock_offset_s
        or leader.clock_offset_s
        or leader.disk.state is not DiskState.FINE
    )
