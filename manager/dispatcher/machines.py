"""Collect the evidence for the check at registration, and store its results.

A node with a home syncs a new *mark* to its disk every minute, and confirms it in a heartbeat. The
leader keeps the marks in memory, and stores them when a session ends, or else every five minutes.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Final, Never

import structlog

from manager.dispatcher.core import machine_records as records
from manager.dispatcher.core.registration import (
    HolderState,
    Machine,
    Verdict,
    check_registration,
    has_moved,
    identify,
    is_senior,
    locate,
)
from manager.state.objects.machine import Clone, DiskMark
from manager.state.objects.node import Node
from manager.state.queries.node_status import Registration
from manager.state.replicated_store import ReplicatedStore
from skep.api.swarm_errors import CLONE_REPORT_INTERVAL_S, CloneRefused, MachineUndecided
from skep.process.clock import Clock
from skep.process.printable import sanitize_line
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

MARK_INTERVAL_S: Final = 60.0
STORE_INTERVAL_S: Final = 300.0
_CLONE_TIMEOUT_S: Final = 6 * CLONE_REPORT_INTERVAL_S
_DECISION_TIMEOUT_S: Final = 8.0
_POLL_S: Final = 0.1
_MAX_NAME_LENGTH: Final = 64
# The first heartbeat may have been under way. The agent sends the second only after our response.
_HEARTBEATS_AS_PROOF: Final = 2


@dataclass(slots=True)
class _Holder:
    """The machine that has last registered in this term."""

    machine: Machine
    booted_s: float
    is_connected: bool = True
    heartbeats: int = 0
    marked_s: float = -math.inf


class NodeMachines:
    """Knows each node's machine, for one term.

    probe_holder:  returns the state of a holder without a session, given whether it had one in
                   this term.
    """

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        probe_holder: Callable[[Node, bool], Awaitable[HolderState]],
    ) -> None:
        self._store = store
        self._clock = clock
        self._probe_holder = probe_holder
        self._holders: dict[str, _Holder] = {}
        self._challengers = Counter[str]()
        self._unstored_marks: dict[str, DiskMark] = {}
        self._clone_reports_s: dict[tuple[str, str], float] = {}  # by node id and address
        self._store_due_s = math.inf
        self._changed = asyncio.Event()
        self._senior: tuple[str, float] = "", -math.inf

    async def check(self, node_id: str, registration: Registration) -> Verdict:
        """Wait until a machine is admitted. Errors: CloneRefused, MachineUndecided, NoSuchNode."""
        deadline_s = self._clock.now_s() + _DECISION_TIMEOUT_S
        holder, heartbeats = None, 0
        while True:
            if holder is not self._holders.get(node_id):
                holder = self._holders[node_id]
                heartbeats = holder.heartbeats
            verdict = await self._judge(node_id, registration, heartbeats)
            if verdict is Verdict.CLONE:
                raise await self.refuse(node_id, registration)
            if verdict is not Verdict.WAIT:
                return verdict
            if self._clock.now_s() >= deadline_s and not (holder and holder.is_connected):
                raise MachineUndecided(self._get_holder(node_id).address)
            self._challengers[node_id] += 1
            try:
                await self._clock.sleep(_POLL_S)
            finally:
                self._challengers -= Counter([node_id])

    async def _judge(self, node_id: str, registration: Registration, heartbeats: int) -> Verdict:
        holder, state = self._holders.get(node_id), HolderState.GONE
        if holder is not None and holder.is_connected:
            has_answered = holder.heartbeats >= heartbeats + _HEARTBEATS_AS_PROOF
            state = HolderState.ANSWERS if has_answered else HolderState.CONNECTED
        elif has_moved(identify(registration), self._get_holder(node_id)):
            node = self._store.view().nodes.require(node_id)
            state = await self._probe_holder(node, holder is not None)
            if holder is not self._holders.get(node_id):  # it has registered meanwhile
                return Verdict.WAIT
        confirmed = self.get_mark(node_id)
        return check_registration(registration, self._get_holder(node_id), state, confirmed)

    async def refuse(self, node_id: str, registration: Registration) -> CloneRefused:
        """Record a clone for `skep status`, and return its error. Errors: those of the store."""
        view, holder = self._store.view(), self._get_holder(node_id)
        address = self._locate(node_id, registration)
        hostname = sanitize_line(registration.description.Hostname, _MAX_NAME_LENGTH)
        clone, record = Clone(address=address, hostname=hostname), records.get_record(view, node_id)
        if (updated := records.add_clone(record, clone)) != record:
            log.warning("node.clone_refused", node_id=node_id, address=address)
            await self._store.update(partial(records.record_clone, node_id=node_id, clone=clone))
        if clone in updated.clones:
            self._clone_reports_s[node_id, address] = self._clock.now_s()
            self._changed.set()
        return CloneRefused(view.nodes.require(node_id).display_name, holder.address)

    async def forget_clone(self, node_id: str, registration: Registration) -> None:
        """Record that a refused machine has given up the node's identity."""
        address = self._locate(node_id, registration)
        await self._store.update(partial(records.forget_clone, node_id=node_id, address=address))

    async def settle(self, node_id: str, registration: Registration, manager_address: str) -> bool:
        """Choose between this manager's machine and one that runs a manager with the same node id.

        Returns True if this machine yields. Errors: CloneRefused if the other one must.
        """
        holder = self._holders.get(node_id)
        theirs = registration.boot_id, registration.address
        if holder is None or theirs == (holder.machine.boot_id, holder.machine.address):
            return False  # its former address leads to itself
        if not is_senior(registration.uptime_s, self._clock.now_s() - holder.booted_s):
            raise await self.refuse(node_id, registration)
        host, port = self._locate(node_id, registration), manager_address.rpartition(":")[2]
        self._senior = f"[{host}]:{port}" if ":" in host else f"{host}:{port}", self._clock.now_s()
        return True

    @property
    def senior_address(self) -> str:
        """The manager to which this machine has yielded; "" if there is none, or it is gone."""
        address, heard_s = self._senior
        return address if self._clock.now_s() < heard_s + 2 * CLONE_REPORT_INTERVAL_S else ""

    def register(self, node_id: str, registration: Registration) -> None:
        """Make a machine the holder."""
        booted_s = self._clock.now_s() - registration.uptime_s
        self._holders[node_id] = _Holder(identify(registration), booted_s)

    def forget_mark(self, node_id: str) -> None:
        """Drop the mark in memory, once a registration has stored the disk's own."""
        self._unstored_marks.pop(node_id, None)

    def disconnect(self, node_id: str) -> None:
        """Record the end of a node's session, and store its mark soon."""
        if holder := self._holders.get(node_id):
            holder.is_connected = False
        if node_id in self._unstored_marks:
            self._store_by(self._clock.now_s())

    def is_holder(self, node_id: str, source: str) -> bool:
        """Return False if the node has a session from another address than `source`."""
        holder = self._holders.get(node_id)
        own_source = holder.machine.source if holder and holder.is_connected else ""
        return not (own_source and source) or own_source == source

    def is_challenged(self, node_id: str) -> bool:
        """Return whether another machine waits to learn if the holder answers."""
        return node_id in self._challengers

    def record_heartbeat(self, node_id: str, mark: DiskMark | None) -> DiskMark | None:
        """Count a heartbeat, and accept its mark. Return the next mark, if one is due."""
        holder, now_s = self._holders[node_id], self._clock.now_s()
        holder.heartbeats += 1
        if mark is None:
            return None
        if mark.number > self.get_mark(node_id).number:
            self._unstored_marks[node_id] = mark
            self._store_by(now_s + STORE_INTERVAL_S)
        view = self._store.view()
        if now_s < holder.marked_s + MARK_INTERVAL_S or not records.needs_marks(view, node_id):
            return None
        holder.marked_s = now_s
        highest = max(records.get_record(view, node_id).highest_mark, mark.number)
        return DiskMark(highest + 1, self._store.now_ns())

    def get_mark(self, node_id: str) -> DiskMark:
        """Return a node's last confirmed mark."""
        stored = records.get_record(self._store.view(), node_id).mark
        return self._unstored_marks.get(node_id, stored)

    async def run(self) -> Never:
        """Store the marks, and forget the clones that have fallen silent."""
        for record in self._store.view().node_machines:
            for clone in record.clones:
                self._clone_reports_s[record.id, clone.address] = self._clock.now_s()
        while True:
            self._changed.clear()
            await self._store_marks()
            await self._forget_silent_clones()
            silent_s = min(self._clone_reports_s.values(), default=math.inf) + _CLONE_TIMEOUT_S
            if (due_s := min(self._store_due_s, silent_s)) == math.inf:
                await self._changed.wait()
            else:
                delay_s = max(due_s - self._clock.now_s(), _POLL_S)
                await wait_first(self._changed.wait(), self._clock.sleep(delay_s))

    async def _store_marks(self) -> None:
        if self._clock.now_s() < self._store_due_s:
            return
        marks, written = self._unstored_marks, [*self._unstored_marks.items()]
        # The transaction reads the marks itself, since a registration may first replace one.
        await self._store.update(lambda tx: records.record_marks(tx, marks.items()))
        for node_id, mark in written:
            if marks.get(node_id) == mark:
                del marks[node_id]
        self._store_due_s = self._clock.now_s() if marks else math.inf

    async def _forget_silent_clones(self) -> None:
        for (node_id, address), reported_s in [*self._clone_reports_s.items()]:
            if self._clock.now_s() >= reported_s + _CLONE_TIMEOUT_S:
                change = partial(records.forget_clone, node_id=node_id, address=address)
                await self._store.update(change)
                del self._clone_reports_s[node_id, address]

    def _store_by(self, due_s: float) -> None:
        if due_s < self._store_due_s:
            self._store_due_s = due_s
            self._changed.set()

    def _get_holder(self, node_id: str) -> Machine:
        if holder := self._holders.get(node_id):
            return holder.machine
        return records.get_stored_holder(self._store.view(), node_id)

    def _locate(self, node_id: str, registration: Registration) -> str:
        address = locate(identify(registration), self._get_holder(node_id))
        return sanitize_line(address, _MAX_NAME_LENGTH)
