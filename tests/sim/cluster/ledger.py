"""A database with two volumes, whose operator backs it up, restores, moves and recovers it.

Each start of the database appends a new number to both volumes, so their contents show their
history. The checks compare that history with the operator's commands, and never read the store.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count

from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.sim.cluster import second_writers
from tests.sim.cluster.cluster import ApiError, Cluster
from tests.sim.cluster.engine import Container
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.machine import Machine
from tests.sim.cluster.oracle import Oracle, Rule
from tests.sim.cluster.world import Violation, wait_until

LEDGER, ROWS, LOG = "books_db", "books_rows", "books_log"
_DAMAGE = -1
_TIMEOUT_S = 900
_CLOCK_JUMP_S = 240  # within the tolerated skew, so the date does not give the snapshot away
_CLOCK_STEP_S = 13  # the cluster time follows all clocks after 10 s
_REPOSITORY = b"RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=password\n"
_SERVICE = {
    "Name": LEDGER,
    "Mode": {"Replicated": {"Replicas": 1}},
    "Labels": {
        NAMESPACE_LABEL: "books",
        "skep.backup.repository": "backups",
        "skep.backup.keep": "all",  # the operator counts them, also across months
        "skep.backup.stop": "true",
        "skep.backup.trial": "off",
    },
    "TaskTemplate": {
        "ContainerSpec": {
            "Image": "ledger:1",
            "Mounts": [{"Type": "volume", "Source": n, "Target": f"/{n}"} for n in (ROWS, LOG)],
        },
        "RestartPolicy": {"Delay": 10**9},
    },
}


def _continues(data: list[int], start: list[int]) -> bool:
    return data[: len(start)] == start


class Ledger:
    """The operator's commands. Each returns once the database runs again.

    faults:  the kinds of faults, of which one may strike during each operation.
    data:    the contents of the volumes, as the database has last written them.
    """

    def __init__(self, cluster: Cluster, oracle: Oracle, faults: Sequence[str] = ()) -> None:
        self.data: list[int] = []
        self._cluster = cluster
        self._oracle = oracle
        self._faults = faults
        self._random = cluster.world.random
        self._snapshots = cluster.world.storage.snapshots
        self._numbers = count(1)
        self._chosen: list[int] = []
        self._acknowledged_count = 0
        self._may_switch_to: Callable[[list[int]], bool] = lambda _: False
        self._home = self._last_started_on = cluster.machines[0]
        self._undone: list[tuple[list[int], int]] = []  # former data, and how much of it stayed
        cluster.world.on_lost_writes |= dict.fromkeys((ROWS, LOG), self._on_lost_writes)
        oracle.on_start[LEDGER] = self._on_start
        oracle.permitted_writers[ROWS] = Counter([LEDGER])

    async def install(self) -> None:
        await self._cluster.request(
            "POST", "/secrets/create", {"Name": "backups", "Data": _REPOSITORY}
        )
        body = {"Spec": {"Name": "books", "Services": [_SERVICE]}}
        await self._cluster.request("POST", "/stacks/books/deploy", body)
        await self._wait_running()

    async def run_episode(self) -> None:
        """Give random commands, and lose the database's node after some of them."""
        await self.install()
        has_wrong_clocks = self._random.random() < 1 / 3
        if has_wrong_clocks:
            await self.back_up_across_clock_jump()
        for _ in range(5):
            if not self._list_snapshot_ids():
                await self.back_up()
        assert self._list_snapshot_ids(), "no backup works"
        commands = (self.back_up, self.move, self.restore, self.restore_damaged, self.restore_copy)
        for round_ in range(self._random.randint(1, 2)):
            command_count = 1 if has_wrong_clocks and not round_ else 3  # the jump replaces two
            for command in self._random.choices(commands, (3, 2, 3, 1, 2), k=command_count):
                await command()
            await self.provoke_second_writer()
            await self.lose_node()

    async def back_up(self) -> None:
        if await self._operate("/cluster/volume-backups", {"Volumes": [ROWS]}):
            self._acknowledged_count = len(self._list_snapshot_ids())
        await self._wait_running()
        await self._check_default_snapshot()

    async def back_up_across_clock_jump(self) -> None:
        """Back up while all clocks are ahead, and again after their correction."""
        # The managers do not record the date of a failed backup, so the first meets no fault.
        for offset_s, faults in ((_CLOCK_JUMP_S, ()), (0, self._faults)):
            self._faults = faults
            self._cluster.world.trace.add("fault", "sets all clocks", f"to {offset_s:+} s")
            for machine in self._cluster.machines:
                machine.clock_offset_s = offset_s
            await asyncio.sleep(_CLOCK_STEP_S)
            await self.back_up()

    async def move(self) -> None:
        assert await self._operate("/cluster/volume-moves", {"Volumes": [ROWS]}) or self._faults
        await self._wait_running()

    async def restore(self, index: int | None = None) -> None:
        """Restore the nth backup, by default a random one."""
        if ids := self._list_snapshot_ids():
            id_ = self._random.choice(ids) if index is None else ids[index]
            await self._restore(self._snapshots[id_][1], Snapshot=id_)

    async def restore_damaged(self) -> None:
        """Restore a backup on which the database crashes, on its own node or on another."""
        for id_ in self._list_snapshot_ids()[-1:]:
            node = self._random.choice([self._home, *self._cluster.machines[-2:]])
            for _, writes in self._snapshots.values():
                writes.append(_DAMAGE)
            body = {"Volume": LOG, "Replace": True, "Snapshot": id_, "Node": node.name}
            await self._operate("/cluster/volume-restores", body)
            for _, writes in self._snapshots.values():
                writes.pop()
            # A fault can keep a restore from going back. The operator then restores again.
            while self._faults and not await wait_until(self._is_running, 120):
                await self._restore(self._snapshots[id_][1], waits=False, Snapshot=id_)
            await self._wait_running()

    async def restore_copy(self) -> None:
        """Go back to a random kept copy."""
        copies = [
            (name, files.writes)
            for machine in self._cluster.machines
            for name, files in machine.engine.volumes.items()
            if files.copy_of == LOG and _DAMAGE not in files.writes
        ]
        if copies:
            name, writes = self._random.choice(copies)
            await self._restore([*writes], Copy=name)

    async def provoke_second_writer(self) -> None:
        """Make mistakes that would start a second writer, perhaps beside a fault."""
        mistakes = (
            second_writers.deploy_second_stack,
            second_writers.create_second_service,
            second_writers.restart_containers,
        )
        for mistake in self._random.sample(mistakes, 2):
            with suppress(ApiError):
                await mistake(self._cluster, ROWS)
        await self._maybe_strike()
        await asyncio.sleep(5)
        await second_writers.remove_second_service(self._cluster)
        await self._wait_running()

    async def lose_node(self) -> bool:
        """Recover the database's node, and then let it return; return whether that has worked."""
        lost, last, chosen = self._home, self.data, self._chosen
        if lost in (managers := self._cluster.list_managers()) and len(managers) < 3:
            return False
        self._may_switch_to = lambda data: _continues(last, data) and _continues(data, chosen)
        lost.power_off()
        await asyncio.sleep(40)
        has_worked = await self._operate(
            "/cluster/recoveries", {"Node": lost.name, "UseCopies": True}
        )
        lost.power_on()
        await self._wait_running()
        return has_worked

    async def _restore(self, wanted: list[int], *, waits: bool = True, **source) -> None:
        before = self.data
        self._may_switch_to = lambda data: data == wanted or _continues(data, before)
        body = {"Volume": LOG, "Replace": True, **source}
        has_worked = await self._operate("/cluster/volume-restores", body)
        if waits:
            await self._wait_running()
        if has_worked and not _continues(self.data, wanted):
            self._oracle.report(Rule.CHOSEN_DATA, f"{wanted} is restored, but {self.data} runs")
        if has_worked or not _continues(self.data, before):
            self._chosen = wanted

    async def _check_default_snapshot(self) -> None:
        """Check that a restore would take the last acknowledged backup, or a later one."""
        if not self._acknowledged_count:
            return
        body = {"Volume": LOG, "Replace": True, "DryRun": True}
        with suppress(ApiError):  # a refusal loses no data
            plan = await self._cluster.request("POST", "/cluster/volume-restores", body)
            [id_] = (v["Snapshot"]["ID"] for v in plan["Volumes"] if v["Snapshot"]["Volume"] == LOG)
            permitted = self._list_snapshot_ids()[self._acknowledged_count - 1 :]
            if id_ not in permitted:
                self._oracle.report(Rule.LAST_BACKUP, f"it takes {id_[:8]}, not {permitted[0][:8]}")

    async def _operate(self, path: str, body: dict) -> bool:
        """Run a command, perhaps beside a fault; return whether its operation has completed."""
        known = await self._wait_idle()
        try:
            await self._cluster.request("POST", path, body)
        except ApiError as error:
            self._cluster.world.trace.add("user", "is refused", str(error))
        await self._maybe_strike()
        ended = [o for id_, o in (await self._wait_idle()).items() if id_ not in known]
        for operation in ended:
            self._cluster.world.trace.add(
                "user", f"sees a {operation['Phase']} {operation['Kind']}", operation["Message"]
            )
        return any(operation["Phase"] == "completed" for operation in ended)

    async def _maybe_strike(self) -> None:
        if self._faults and self._random.random() < 0.5:
            await asyncio.sleep(self._random.uniform(0, self._random.choice((8, 20))))
            machines = [
                self._home,
                self._cluster.leader,
                self._random.choice(self._cluster.machines),
            ]
            machine, kind = (
                self._random.choice([*filter(None, machines)]),
                self._random.choice(self._faults),
            )
            self._cluster.world.trace.add("fault", kind, f"on {machine}")
            await FAULTS[kind](self._cluster, machine, self._random.choice((0.5, 3, 25)))

    async def _wait_idle(self) -> dict[str, dict]:
        """Return the database's operations by id, once all have ended."""
        operations = {}
        for _ in range(_TIMEOUT_S):
            with suppress(ApiError):
                listed = await self._cluster.request("GET", "/cluster/volume-operations")
                operations = {o["ID"]: o for o in listed if ROWS in o["Volumes"]}
                if all(o["Phase"] in ("completed", "failed") for o in operations.values()):
                    return operations
            await asyncio.sleep(2)
        raise Violation(Rule.CONVERGES, f"an operation does not end: {operations}")

    async def _wait_running(self) -> None:
        if not await wait_until(self._is_running, _TIMEOUT_S):
            raise Violation(Rule.CONVERGES, f"{LEDGER} does not run")
        await asyncio.sleep(3)
        self._may_switch_to = lambda _: False

    def _is_running(self) -> bool:
        # A node that was cut off runs its outdated task until it reaches the managers again.
        return any(
            machine is self._last_started_on and _DAMAGE not in machine.engine.volumes[LOG].writes
            for machine, _ in self._cluster.list_running(LEDGER)
        )

    def _list_snapshot_ids(self) -> list[str]:
        return [id_ for id_, (snapshot, _) in self._snapshots.items() if snapshot.Volume == LOG]

    def _on_lost_writes(self, former: list[int], remaining: list[int]) -> None:
        if former == self.data:
            self._undone.append((former, len(remaining)))
            self.data = remaining

    def _on_start(self, machine: Machine, container: Container) -> None:
        self._last_started_on = machine
        rows, log = (machine.engine.volumes[name].writes for name in (ROWS, LOG))
        if rows != log:
            self._oracle.report(Rule.ONE_MOMENT, f"{container} starts on {rows} and {log}")
        if _DAMAGE in rows:
            self._cluster.world.kernel.call_later(0.5, machine.engine.end, container, 1)
            return
        # A backup or a move may have taken the rows that an old disk has lost.
        is_undone = any(len(rows) > n and _continues(data, rows) for data, n in self._undone)
        if rows != self.data and not self._may_switch_to(rows) and not is_undone:
            details = f"{container} starts on {rows} after {self.data}; chosen was {self._chosen}"
            self._oracle.report(Rule.CHOSEN_DATA, details)
        rows.append(next(self._numbers))
        log.append(rows[-1])
        self.data, self._home = [*rows], machine
