"""The members of simulated replication groups, which elect a primary as Patroni would.

A member needs a path to a majority of `GROUP_SIZE` members (3). A standby is synced `SYNCS_AFTER`
seconds (5) after its start. A synced standby takes over `FAILOVER_S` after the primary was lost.
With `NEVER_PRIMARY`, a member takes no part in elections.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from agent.replication.core.answers import NoAnswer, ProbeAnswer
from engine.containers.core.health import NO_EXIT_CODE
from skep.api.labels.table.replication import MemberProbe
from skep.api.recipes.recipe import TRY_AGAIN

if TYPE_CHECKING:
    from tests.sim.cluster.engine import Container
    from tests.sim.cluster.machine import Machine
    from tests.sim.cluster.world import World

FAILOVER_S, SWITCHOVER_S = 20.0, 3.0
LAG_BYTES = 1 << 20
LABELS = {
    "skep.stateful": "true",
    "skep.replication.primary": "http://localhost:8008/primary",
    "skep.replication.synced": "http://localhost:8008/synced",
    "skep.replication.lag": "http://localhost:8008/lag",
    "skep.replication.switchover": "switchover",
}


def build_group(name: str = "db", image: str = "member:1", **variables) -> dict:
    """Return the spec of a group with three members."""
    mount = {"Type": "volume", "Source": f"{name}-{{{{.Task.Slot}}}}", "Target": "/data"}
    env = [f"{key}={value}" for key, value in variables.items()]
    return {
        "Name": name,
        "Labels": dict(LABELS),
        "Mode": {"Replicated": {"Replicas": 3}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": image, "Mounts": [mount], "Env": env},
            "Placement": {"MaxReplicas": 1},
        },
    }


def get_slot(container: Container) -> int:
    return int(container.spec.name.split(".")[-2])


@dataclass
class SimulatedGroup:
    """One service's members. A container joins at its first probe.

    lagging_slots:  their members never catch up.
    silent_slots:   their probes get no answer.
    """

    world: World
    machines: dict[Container, Machine] = field(default_factory=dict)
    lagging_slots: set[int] = field(default_factory=set)
    silent_slots: set[int] = field(default_factory=set)
    failovers: int = 0
    switchovers: int = 0
    password: str = ""
    _primary: Container | None = None
    _confirmed_s: float = float("-inf")

    @property
    def primary(self) -> Container | None:
        now_s = self.world.scheduler.now_s
        if now_s < self._confirmed_s:  # a switchover is under way
            return None
        if self._primary is None or not self._has_quorum(self._primary):
            candidates = [member for member in self.machines if self._may_lead(member)]
            if not candidates or now_s - self._confirmed_s < FAILOVER_S:
                return None
            self.failovers += self._primary is not None
            self._primary = min(candidates, key=get_slot)
        self._confirmed_s = now_s
        return self._primary

    @property
    def last_primary(self) -> Container | None:
        return self._primary

    def is_synced(self, member: Container) -> bool:
        return self.primary not in (None, member) and self._has_caught_up(member)

    def switch_over(self, slot: int) -> bool:
        """Hand the role to a synced standby; return whether the slot has one."""
        for member in self.machines:
            if get_slot(member) == slot and self.is_synced(member):
                self._primary, self._confirmed_s = member, self._confirmed_s + SWITCHOVER_S
                self.switchovers += 1
                return True
        return False

    def answer(self, member: Container, probe: MemberProbe) -> ProbeAnswer:
        if not member.is_running or get_slot(member) in self.silent_slots:
            raise NoAnswer("connection refused")
        if "lag" in probe.path + probe.command:
            return ProbeAnswer(
                has_passed=True, output="0" if self.is_synced(member) else str(LAG_BYTES)
            )
        is_role_probe = "primary" in probe.path + probe.command
        return ProbeAnswer(member is self.primary if is_role_probe else self.is_synced(member))

    def _may_lead(self, member: Container) -> bool:
        return "NEVER_PRIMARY" not in member.variables and self._has_caught_up(member)

    def _has_caught_up(self, member: Container) -> bool:
        due_s = member.started_s + float(member.variables.get("SYNCS_AFTER", 5))
        is_due = self.world.scheduler.now_s >= due_s
        return is_due and self._has_quorum(member) and get_slot(member) not in self.lagging_slots

    def _has_quorum(self, member: Container) -> bool:
        address = self.machines[member].address
        peers = sum(
            other.is_running and self.world.network.can_talk(address, machine.address)
            for other, machine in self.machines.items()
        )
        return member.is_running and 2 * peers > int(member.variables.get("GROUP_SIZE", 3))


class SimulatedGroups(dict[str, SimulatedGroup]):
    """The groups of a world, by the service's name."""

    def __init__(self, world: World) -> None:
        self._world = world

    def __missing__(self, name: str) -> SimulatedGroup:
        return self.setdefault(name, SimulatedGroup(self._world))

    async def run_probe(self, machine: Machine, name: str, probe: MemberProbe) -> ProbeAnswer:
        if (container := machine.engine.containers.get(name)) is None:
            raise NoAnswer("the container is gone")
        self[container.service].machines[container] = machine
        return self[container.service].answer(container, probe)

    async def run_script(self, machine: Machine, name: str, script: str) -> tuple[int, str]:
        """Act as a recipe's scripts. A simulated server runs with all its declared settings."""
        member = machine.engine.containers.get(name)
        if member is None or not member.is_running:
            return NO_EXIT_CODE, ""
        is_settings_check = "\noptions=" in script
        return (0, "") if is_settings_check else self._set_password(member)

    def _set_password(self, member: Container) -> tuple[int, str]:
        """Act as PostgreSQL's recipe: a primary sets its password, and a standby only checks it."""
        if member.service not in self:
            return 0, ""
        group, password = self[member.service], member.variables.get("POSTGRES_PASSWORD", "")
        if member is group.last_primary:
            group.password = password
        return 0 if group.password == password else TRY_AGAIN, ""
