"""A seed's schedule: the user's commands and the faults, in episodes that each end at rest."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence
from contextlib import suppress

from skep.process.tasks import wait_first
from tests.sim.cluster.blog import Blog
from tests.sim.cluster.capacity import check_capacity
from tests.sim.cluster.catalog import Catalog
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.disk import DiskState
from tests.sim.cluster.disk_rules import check_broken_disk, check_slow_disk
from tests.sim.cluster.engine import CRASHING, MISSING
from tests.sim.cluster.faults import FAULTS, SHORT_FAULTS
from tests.sim.cluster.forum import Forum
from tests.sim.cluster.gallery import Gallery
from tests.sim.cluster.group_operator import GroupOperator
from tests.sim.cluster.ledger import Ledger
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import DEFAULT_RULES, Oracle, Rule
from tests.sim.cluster.previews import Previews
from tests.sim.cluster.reports import Reports
from tests.sim.cluster.second_writers import (
    MISTAKES,
    STAGING,
    remove_second_service,
    warns_of_empty_volume,
)
from tests.sim.cluster.setbacks import check_setback
from tests.sim.cluster.shop import DATA, DATABASE, MIGRATION, WEB, Shop
from tests.sim.cluster.stand_in_rules import check_short_cut
from tests.sim.cluster.status import check_recovery, watch_status
from tests.sim.cluster.world import World

DURATION_S = 150.0
# At Raft's default pace, its heartbeats take half of the CPU time. So only some seeds keep it.
_SLOW_RAFT = {"ElectionTick": 25, "HeartbeatTick": 5}
# With a short log, a manager that was away or is new gets a snapshot.
_SHORT_LOG = {"SnapshotInterval": 100, "LogEntriesForSlowFollowers": 10}
_DEFAULT_RAFT_SHARE = 0.1
_FAULT_DURATIONS_S = (0.5, 3, 10, 25, 60)
_SHORT_FAULT_S = 3.0
_SHORT_CUTS_S = (3, 4, 6, 8, 9)


async def run_data_episode(world: World, faults: Sequence[str] = ()) -> None:
    """Run only the episode of `ledger.py`, on a smaller cluster."""
    cluster = await Cluster(world, workers=1).start({"Raft": _SLOW_RAFT})
    await Ledger(cluster, Oracle(cluster), faults or [*FAULTS]).run_episode()


async def run_group_episode(world: World, faults: Sequence[str] = ()) -> None:
    """Run only the episode of `group_operator.py`, on a smaller cluster."""
    cluster = await Cluster(world, workers=1).start({"Raft": _SLOW_RAFT})
    await GroupOperator(cluster, Oracle(cluster)).run_episode(faults or [*FAULTS])


async def run_preview_episode(world: World, faults: Sequence[str] = ()) -> None:
    """Run only the episode of `previews.py`, on a smaller cluster."""
    cluster = await Cluster(world, workers=1).start({"Raft": _SLOW_RAFT})
    await Previews(cluster, Oracle(cluster)).run_episode(faults or [*FAULTS])


async def run_report_episode(world: World, faults: Sequence[str] = ()) -> None:
    """Run only the episode of `reports.py`, on a smaller cluster."""
    cluster = await Cluster(world, workers=1).start({"Raft": _SLOW_RAFT})
    await Reports(cluster, Oracle(cluster)).run_episode(faults or [*FAULTS])


async def run_forum_episode(world: World) -> None:
    """Run only the episode of `forum.py`, on a smaller cluster."""
    cluster = await Cluster(world, workers=1).start({"Raft": _SLOW_RAFT})
    await Forum(cluster, Oracle(cluster)).run_episode()


async def run_canary_episode(world: World, faults: Sequence[str] = ()) -> None:
    """Run only the episode of `catalog.py`, on a smaller cluster."""
    cluster = await Cluster(world, workers=1).start({"Raft": _SLOW_RAFT})
    catalog = Catalog(cluster, Oracle(cluster))
    await catalog.run_episode(faults or [*FAULTS], crashes=world.seed % 2 == 1)


async def run_blog_episode(world: World) -> None:
    """Run only the episode of `blog.py`, on a smaller cluster."""
    cluster = await Cluster(world, managers=1, workers=1).start({"Raft": _SLOW_RAFT})
    await Blog(cluster, Oracle(cluster)).run_episode()


class Schedule:
    """Installs the application on a new cluster, and runs episodes for at least `duration_s`.

    rest_s:  the time between two episodes.
    faults:  the kinds of faults that may overlap; by default, a few random ones in each episode.
    """

    def __init__(
        self,
        world: World,
        duration_s: float = DURATION_S,
        rules: Collection[Rule] = DEFAULT_RULES,
        rest_s: float = 0,
        faults: Sequence[str] = (),
    ) -> None:
        self._random = world.random
        self._trace = world.trace
        self._duration_s = duration_s
        self._rest_s = rest_s
        self._faults = faults
        self._cluster = Cluster(world)
        self._shop = Shop(self._cluster)
        self._oracle = Oracle(self._cluster, rules)
        self._drained: list[Machine] = []
        self._has_broken_release = self._may_have_second_service = False

    async def run(self) -> None:
        pace = {} if self._random.random() < _DEFAULT_RAFT_SHARE else _SLOW_RAFT
        await self._cluster.start({"Raft": pace | self._random.choice(({}, _SHORT_LOG))})
        await self._shop.install()
        await self._shop.start_batches()
        await self._wait_converged()
        await wait_first(self._run_episodes(), watch_status(self._cluster, self._oracle))
        await self._shop.remove_batches()  # so the present leader has released reservations
        await self._wait_converged()
        await check_capacity(self._cluster, self._oracle)
        if self._cluster.world.seed % 3 == 0:
            await self._release_canary()
        if self._cluster.world.seed % 5 == 0:
            await self._set_back_home()
        # It comes last, because a recovery leaves findings that only the user can end.
        if self._cluster.world.seed % 2 == 0:
            self._trace.add("schedule", "backups, restores and recoveries")
            await Ledger(self._cluster, self._oracle, self._faults or [*FAULTS]).run_episode()
        else:
            await self._survive_short_cut()
        if self._cluster.world.seed % 4 == 1:
            self._trace.add("schedule", "deploys, rotations and rollbacks that overlap")
            await Blog(self._cluster, self._oracle).run_episode()
        if self._cluster.world.seed % 4 == 3:
            self._trace.add("schedule", "takeovers")
            await Gallery(self._cluster, self._oracle).run_episode(self._faults or [*FAULTS])
        elif self._cluster.world.seed % 8 == 5:
            self._trace.add("schedule", "planned stops in a replication group")
            await GroupOperator(self._cluster, self._oracle).run_episode(self._faults or [*FAULTS])
        elif self._cluster.world.seed % 16 == 9:
            self._trace.add("schedule", "previews")
            await Previews(self._cluster, self._oracle).run_episode(self._faults or [*FAULTS])
        elif self._cluster.world.seed % 32 == 17:
            self._trace.add("schedule", "a scheduled job, and deploys beside an outage")
            await Reports(self._cluster, self._oracle).run_episode(self._faults or [*FAULTS])
        elif self._cluster.world.seed % 32 == 1:
            self._trace.add("schedule", "a database with clients that need it")
            await Forum(self._cluster, self._oracle).run_episode()

    async def _run_episodes(self) -> None:
        loop = asyncio.get_running_loop()
        end_s = loop.time() + self._duration_s
        episodes = (
            self._change_without_faults,
            self._survive_short_fault,
            self._survive_disk_fault,
            self._survive_many_faults,
        )
        while loop.time() < end_s:
            await self._random.choices(episodes, weights=(1, 1, 1, 6))[0]()
            await asyncio.sleep(self._rest_s)

    async def _release_canary(self) -> None:
        crashes = self._random.random() < 0.7
        self._trace.add("schedule", "a canary", f"crashes: {crashes}")
        catalog = Catalog(self._cluster, self._oracle)
        await catalog.run_episode(self._faults or [*FAULTS], crashes=crashes)
        await self._wait_converged()

    async def _set_back_home(self) -> None:
        ((home, _),) = self._cluster.list_running(DATABASE)
        self._trace.add("schedule", "an old disk", f"on {home}")
        await check_setback(self._cluster, self._oracle, home, DATA)
        await self._wait_converged()

    async def _change_without_faults(self) -> None:
        self._trace.add("schedule", "a change without faults")
        with self._oracle.expect(Rule.NO_LOST_REQUEST):
            await self._random.choice((self._shop.deploy, self._shop.rotate_secret))()
            await self._wait_converged()

    async def _survive_short_fault(self) -> None:
        self._trace.add("schedule", "a short fault")
        with self._oracle.expect(Rule.CONTAINERS_STAY):
            await self._strike(self._random.choice([*SHORT_FAULTS]), _SHORT_FAULT_S)
            await check_recovery(self._cluster, self._oracle)
            await self._wait_converged()

    async def _survive_short_cut(self) -> None:
        machine, _ = self._random.choice(self._cluster.list_running(WEB))
        duration_s = self._random.choice(_SHORT_CUTS_S)
        self._trace.add("schedule", "a short cut", f"of {machine} for {duration_s} s")
        await check_short_cut(self._cluster, self._oracle, machine, duration_s)
        await self._wait_converged()

    async def _survive_disk_fault(self) -> None:
        cluster, oracle = self._cluster, self._oracle
        machine = self._random.choice([*cluster.machines, *3 * [cluster.leader]])
        state = self._random.choice((DiskState.SLOW, DiskState.DEAD, DiskState.HUNG))
        self._trace.add("schedule", f"a {state} disk", f"on {machine}")
        with oracle.expect(Rule.CONTAINERS_STAY):
            if state is DiskState.SLOW:
                await check_slow_disk(cluster, oracle, machine)
            else:
                await check_broken_disk(cluster, oracle, machine, state)
            await check_recovery(cluster, oracle)
            await self._wait_converged()

    async def _survive_many_faults(self) -> None:
        """Let commands and a few kinds of faults overlap."""
        self._trace.add("schedule", "many faults")
        random = self._random
        kinds = self._faults or random.sample([*FAULTS], random.randint(1, 4))
        async with asyncio.TaskGroup() as group:
            for _ in range(random.randint(3, 10)):
                if random.random() < 0.35:
                    group.create_task(self._run_command())
                else:
                    duration_s = random.choice(_FAULT_DURATIONS_S)
                    group.create_task(self._strike(random.choice(kinds), duration_s))
                await asyncio.sleep(random.expovariate(1 / random.choice((0.05, 2, 8))))
        if self._may_have_second_service:
            self._may_have_second_service = False
            await remove_second_service(self._cluster)
        while self._drained:
            await self._repeat_until_done(machine := self._drained.pop(), Availability="active")
            self._oracle.end_drain(machine)
        await check_recovery(
            self._cluster,
            self._oracle,
            has_broken_release=self._has_broken_release,
            has_missed_deadlines=self._shop.has_missed_deadlines,
        )
        self._has_broken_release = False
        await self._wait_converged()
        self._oracle.separate_writers.discard(STAGING)  # its last container has ended

    async def _strike(self, kind: str, duration_s: float) -> None:
        """Strike a machine; prefer the leader, and the nodes of the database and the migration."""
        cluster = self._cluster
        critical = cluster.list_running(DATABASE) + cluster.list_running(MIGRATION)
        favourites = [cluster.leader, *(machine for machine, _ in critical)]
        machine = self._random.choice([*cluster.machines, *3 * [*filter(None, favourites)]])
        self._trace.add("fault", kind, f"on {machine} for {duration_s} s")
        await FAULTS[kind](self._cluster, machine, duration_s)
        self._trace.add("fault", f"{kind} ends", f"on {machine}")

    async def _run_command(self) -> None:
        random, shop = self._random, self._shop
        commands = (
            lambda: shop.deploy(replicas=random.randint(1, 5), migration_s=random.choice((1, 60))),
            self._deploy_broken_release,
            shop.roll_back,
            shop.rotate_secret,
            self._drain,
            self._change_role,
            self._rotate_ca,
            self._switch_wireguard,
            self._provoke_second_writer,
        )
        try:
            await random.choices(commands, weights=(5, 2, 1, 2, 2, 2, 1, 1, 4))[0]()
        except ApiError as error:
            self._trace.add("user", "is refused", str(error))

    async def _deploy_broken_release(self) -> None:
        self._has_broken_release = True
        await self._shop.deploy(self._random.choice((CRASHING, MISSING)))

    async def _provoke_second_writer(self) -> None:
        self._may_have_second_service = True
        for mistake in self._random.sample(MISTAKES, 2):
            with suppress(ApiError):
                plan = await mistake(self._cluster)
                if plan and warns_of_empty_volume(plan):
                    self._oracle.separate_writer(STAGING)

    async def _drain(self) -> None:
        machine = self._random.choice(self._cluster.machines)
        node = await self._cluster.request("GET", f"/nodes/{machine.name}")
        self._drained.append(machine)
        self._oracle.drained.append(machine)  # a request without an answer may take effect
        target = f"/nodes/{node['ID']}/update?version={node['Version']['Index']}"
        try:
            await self._cluster.request("POST", target, node["Spec"] | {"Availability": "drain"})
        except ApiError as error:
            if error.is_refusal:
                self._oracle.drained.remove(machine)
            raise

    async def _change_role(self) -> None:
        machine = self._random.choice(self._cluster.machines)
        role = "worker" if machine in self._cluster.list_managers() else "manager"
        await self._cluster.update_node(machine, Role=role)
        if role == "worker" and self._random.random() < 0.5:
            await asyncio.sleep(self._random.expovariate(2))
            await self._cluster.update_node(machine, Role="manager")

    async def _rotate_ca(self) -> None:
        swarm = await self._cluster.request("GET", "/swarm")
        config = swarm["Spec"]["CAConfig"]
        config["ForceRotate"] = config.get("ForceRotate", 0) + 1
        target = f"/swarm/update?version={swarm['Version']['Index']}"
        await self._cluster.request("POST", target, swarm["Spec"])

    async def _switch_wireguard(self) -> None:
        action = "disable" if self._cluster.machines[0].wireguard.config else "enable"
        await self._cluster.request("POST", f"/cluster/wireguard/{action}", {})

    async def _repeat_until_done(self, machine: Machine, **fields: str) -> None:
        for _ in range(60):
            with suppress(ApiError):
                return await self._cluster.update_node(machine, **fields)
            await asyncio.sleep(5)
        return await self._cluster.update_node(machine, **fields)

    async def _wait_converged(self) -> None:
        await wait_converged(self._cluster, self._shop)
