"""The operator of a replication group, and the checks of its planned stops.

The checks read only the machines. A stop that closely follows a fault is excused, since the leader
may have ordered it before it could know.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.replication import build_group, get_slot
from tests.sim.cluster.world import wait_until

NAME, SINGLE_IMAGE = "pg", "single:1"
_NOTICE_S = 20.0
_TIMEOUT_S = 600


def build_single(labels: dict | None = None) -> dict:
    """Return the spec of one server on the volume of the group's first slot."""
    labels = {"skep.failover": "false", **(labels or {})}
    return build_group(NAME, SINGLE_IMAGE) | {
        "Labels": labels,
        "Mode": {"Replicated": {"Replicas": 1}},
    }


class GroupOperator:
    """The operator's commands.

    stops:          the slots of the members that Skep has stopped, in order.
    is_exempt:      the operator has asked for stops that break the rule, as a repair does.
    """

    def __init__(self, cluster: Cluster, oracle: Oracle) -> None:
        self.group = cluster.world.groups[NAME]
        self.stops: list[int] = []
        self.is_exempt = False
        self._cluster = cluster
        self._oracle = oracle
        self._random = cluster.world.random
        self._disturbed_s = float("-inf")
        self._skipped_ns = cluster.world.skipped_ns  # when the group was last whole
        self._may_shrink = False
        oracle.on_start[NAME], oracle.on_stop[NAME] = self._on_start, self._on_stop

    async def install(self, spec: dict | None = None, primary: int = 1) -> GroupOperator:
        """Create the group, and wait until it is at rest."""
        self.group.lagging_slots = {1, 2, 3} - {primary}
        await self._cluster.request("POST", "/services/create", spec or build_group(NAME))
        await self.wait(lambda: self.primary_slot == primary)
        self.group.lagging_slots.clear()
        await self.wait(self.is_whole)
        await asyncio.sleep(5)
        return self

    @property
    def primary_slot(self) -> int:
        return get_slot(self.group.primary) if self.group.primary else 0

    def list_images(self) -> dict[int, str]:
        return {get_slot(member): member.image for member in self._list_running()}

    def get_machine(self, slot: int) -> Machine:
        return next(m for m, c in self._cluster.list_running(NAME) if get_slot(c) == slot)

    def is_whole(self) -> bool:
        return sum(map(self._is_ready, self._list_running())) == 3

    async def wait(self, condition: Callable[[], bool]) -> None:
        if not await wait_until(condition, _TIMEOUT_S):
            status = await self.read_update()
            self._oracle.report(Rule.CONVERGES, f"{self._list_running()} run; {status}")

    async def wait_for_image(self, image: str) -> None:
        expected = dict.fromkeys((1, 2, 3), image)
        await self.wait(lambda: self.list_images() == expected and self.is_whole())

    async def read_update(self) -> dict:
        return (await self._cluster.request("GET", f"/services/{NAME}")).get("UpdateStatus", {})

    async def update(self, spec: dict, query: str = "") -> None:
        self._may_shrink |= spec["Mode"]["Replicated"]["Replicas"] < 3
        service = await self._cluster.request("GET", f"/services/{NAME}")
        target = f"/services/{NAME}/update?version={service['Version']['Index']}{query}"
        await self._cluster.request("POST", target, spec)

    async def roll_back(self) -> None:
        service = await self._cluster.request("GET", f"/services/{NAME}")
        await self.update(service.get("PreviousSpec", service["Spec"]), "&rollback=previous")

    async def drain(self, machine: Machine) -> None:
        self._oracle.drained.append(machine)
        await self._cluster.update_node(machine, Availability="drain")

    async def move(self, slot: int) -> None:
        body = {"Volumes": [f"{NAME}-{slot}"]}
        await self._cluster.request("POST", "/cluster/volume-moves", body)

    async def run_episode(self, faults: Sequence[str]) -> None:
        """Let commands and faults overlap, and then go back to one server during another fault."""
        random, machines = self._random, self._cluster.machines
        await self.install(primary=random.randint(1, 3))
        commands = (
            lambda: self.update(build_group(NAME, f"member:{random.randint(2, 99)}")),
            lambda: self.drain(random.choice(machines)),
            lambda: self.move(random.randint(1, 3)),
            self.roll_back,
        )
        for _ in range(3):
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._strike(faults))
                for command in random.choices(commands, (3, 3, 2, 1), k=3):
                    with suppress(ApiError):
                        await command()
                    await asyncio.sleep(random.choice((0, 3, 25)))
            for machine in machines:
                await _repeat(self._cluster.update_node, machine, Availability="active")
                self._oracle.end_drain(machine)
            await self.wait(self.is_whole)
            self._skipped_ns = self._cluster.world.skipped_ns
        await _repeat(self.update, build_group(NAME, "member:100"))
        await self.wait_for_image("member:100")
        await _repeat(self.update, build_single())
        await self._strike(faults)
        await self.wait(lambda: self.list_images() == {1: SINGLE_IMAGE})

    async def _strike(self, faults: Sequence[str]) -> None:
        random, world = self._random, self._cluster.world
        await asyncio.sleep(random.uniform(0, 20))
        kind, machine = random.choice(faults), random.choice(self._cluster.machines)
        world.trace.add("fault", kind, f"on {machine}")
        self._disturbed_s = world.scheduler.now_s
        await FAULTS[kind](self._cluster, machine, random.choice((3, 15, 40)))
        self._disturbed_s = world.scheduler.now_s

    def _list_running(self) -> list[Container]:
        return [container for _, container in self._cluster.list_running(NAME)]

    def _is_ready(self, member: Container) -> bool:
        group = self.group
        return member in group.machines and (member is group.primary or group.is_synced(member))

    def _on_stop(self, member: Container) -> None:
        if member not in self.group.machines:  # it is no member, or was never healthy
            return
        self.stops.append(get_slot(member))
        if self.is_exempt or self._cluster.world.scheduler.now_s < self._disturbed_s + _NOTICE_S:
            return
        others = self._list_running()
        is_broken = sum(map(self._is_ready, [member, *others])) < 2
        if is_broken and self._cluster.world.skipped_ns != self._skipped_ns:
            return  # an update repairs a group that has been broken for days
        if member is self.group.last_primary and others:
            self._oracle.report(Rule.MEMBER_IS_SPARED, f"{member} was the primary")
        elif not self._may_shrink and sum(map(self._is_ready, others)) < 2:
            self._oracle.report(Rule.MEMBER_IS_SPARED, f"{member} was stopped beside {others}")

    def _on_start(self, _machine: Machine, server: Container) -> None:
        last, running = self.group.last_primary, self._list_running()
        if server.image == SINGLE_IMAGE and ((last and get_slot(last) != 1) or len(running) > 2):
            self._oracle.report(Rule.GROUP_KEEPS_WRITES, f"{last} was the primary; {running} run")


async def _repeat(command, *arguments, **fields) -> None:
    for _ in range(60):
        with suppress(ApiError):
            return await command(*arguments, **fields)
        await asyncio.sleep(5)
    return await command(*arguments, **fields)
