"""Keep this manager's cluster time: a follower copies the leader's, and the leader steps it.

    the leader's clock jumps ──▶ wait for the nodes' clocks ──▶ end the term
          start a new term ◀── step, and adjust the stored times ◀──┘

No loop runs during a step, and none keeps a time from before it.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, Never

import structlog

from manager.clock.core.steps import has_running_update, plan_rewind, postpone_deadlines
from manager.clock.core.votes import UNDECIDED_S, ClockVerdict, judge_clocks
from manager.clock.epoch_file import EpochFile
from manager.loops.term import Term
from manager.raft.leadership import Leadership
from manager.raft.member_status import StatusSource
from manager.state.core.leader_time import TOLERANCE_NS
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.downtimes import (
    MAX_SILENCE_NS,
    has_downtimes,
    record_downtime,
    record_running,
)
from manager.state.replicated_store import ReplicatedStore
from skep.api.behavior_changes.v0_5 import WRONG_LEADER_CLOCKS
from skep.api.errors import Unavailable
from skep.process.clock import wait_for_poll
from skep.process.notifier import Notifier
from skep.process.supervisor import Loop
from skep.process.tasks import wait_first
from skep.process.times import HOUR_NS, MAX_SKEW_NS, SECOND_NS

log = structlog.get_logger(__name__)

CALENDAR_LOOPS: Final = frozenset(
    {
        "backup schedules",
        "certificates",
        "cluster backups",
        "config versions",
        "credentials",
        "cron jobs",
        "generated secrets",
        "join tokens",
        "orphans",
        "secret versions",
        "signing keys",
        "trial schedules",
    }
)
"""The loops that start, expire or delete things by the date. They need a trusted time."""

_CHECK_INTERVAL_S: Final = 1.0
_FOLLOW_INTERVAL_S: Final = 5.0
_MAX_ROUND_TRIP_S: Final = 2.0
_MAX_UPDATE_WAIT_S: Final = 300.0


class TimeKeeper:
    """Decides when the cluster time steps, and whether it is trusted."""

    def __init__(
        self,
        node_id: str,
        store: ReplicatedStore,
        leadership: Leadership,
        statuses: StatusSource,
        file: EpochFile,
    ) -> None:
        self._node_id = node_id
        self._store = store
        self._clock = store.clock
        self._leadership = leadership
        self._statuses = statuses
        self._file = file
        self._changed = Notifier()
        # Whether the time rests on more than the reading of this machine's clock at the start.
        self._is_confirmed = False
        self._has_led = self._is_new_cluster = False
        self._may_use_calendar = False
        self._saved_epoch_ns = 0
        self._pending_step_ns: int | None = None

    async def restore(self, *, is_new_cluster: bool) -> bool:
        """Continue the time of the previous process. Call it before the log is replayed.

        Returns whether a process has been part of the cluster since the machine's boot.
        """
        self._is_new_cluster = is_new_cluster
        epoch_ns = await asyncio.to_thread(self._file.read)
        if epoch_ns is not None:
            self._clock.step(epoch_ns - self._clock.epoch_ns)
        self._is_confirmed = self._clock.is_trusted = is_new_cluster or epoch_ns is not None
        return epoch_ns is not None

    async def run(self) -> Never:
        """Copy the leader's time, and save a confirmed time, until cancelled."""
        clock = self._clock
        agreed_s = clock.now_s()
        while True:
            is_led = self._leadership.is_leader or await self._follow_leader()
            if is_led or abs(clock.wall_offset_ns) <= TOLERANCE_NS:
                agreed_s = clock.now_s()
            elif clock.now_s() - agreed_s > UNDECIDED_S and not self._leadership.is_leader:
                self._is_confirmed = False
                clock.step(clock.wall_offset_ns)
                clock.observe(clock.last_entry_ns)
            await self._save()
            await wait_for_poll(clock, _FOLLOW_INTERVAL_S)

    async def prepare_term(self) -> None:
        """Make the step for which the last term has ended. Errors: as `ReplicatedStore.update`."""
        clock, store = self._clock, self._store
        step_ns, self._pending_step_ns = self._pending_step_ns, None
        if clock.lead_ns > MAX_SKEW_NS:
            self._is_confirmed = False
        elif not (self._is_confirmed or self._has_led) and clock.last_entry_ns:
            # After a boot, a long outage looks the same as a clock that is ahead.
            if (idle_ns := clock.now_ns() - clock.last_entry_ns) > MAX_SKEW_NS:
                await store.update(partial(postpone_deadlines, step_ns=idle_ns))
            else:
                self._is_confirmed = True
        elif self._is_new_cluster and not self._has_led and clock.last_entry_ns:
            # A cluster that was forced to be new trusts its clock, but may have been off too.
            idle_ns = clock.now_ns() - clock.last_entry_ns
            await store.update(partial(record_downtime, duration_ns=idle_ns))
        self._has_led = True
        if step_ns is None or abs(step_ns - clock.wall_offset_ns) > TOLERANCE_NS:
            return
        log.warning("clock.stepped", by_s=round(step_ns / SECOND_NS))
        clock.step(step_ns)
        if step_ns > 0:
            try:
                await store.update(partial(postpone_deadlines, step_ns=step_ns))
            except Unavailable:
                clock.step(-step_ns)
                raise
        else:
            view = await store.read_current()
            await store.batch(await asyncio.to_thread(plan_rewind, view, clock.now_ns()))
        self._is_confirmed = True

    def start_term(self, create_term: Callable[[], Term]) -> Term:
        """Create a term that watches the clocks, and whose calendar loops wait for trust."""
        term, started_s = create_term(), self._clock.now_s()
        for name in CALENDAR_LOOPS:
            term.loops[name] = partial(self._run_while_trusted, term.loops[name])
        term.add_loop("clocks", partial(self._watch_clocks, term, started_s))
        term.on_close(partial(self._set_problem, ""))
        self._judge(started_s)
        return term

    async def _run_while_trusted(self, loop: Loop) -> None:
        await self._changed.wait_for(lambda: self._may_use_calendar)
        await wait_first(loop(), self._changed.wait_for(lambda: not self._may_use_calendar))

    async def _watch_clocks(self, term: Term, started_s: float) -> Never:
        clock, checked_schema = self._clock, 0
        offset_ns, hold_s, since_s = 0, math.inf, started_s
        while True:
            await wait_for_poll(clock, _CHECK_INTERVAL_S)
            verdict = self._judge(started_s)
            if abs(clock.wall_offset_ns - offset_ns) > SECOND_NS or verdict.step_after_s != hold_s:
                offset_ns, hold_s, since_s = (
                    clock.wall_offset_ns,
                    verdict.step_after_s,
                    clock.now_s(),
                )
            if self._is_step_due(offset_ns, clock.now_s() - since_s - hold_s):
                self._pending_step_ns = offset_ns
                term.restart_requested.set()
            elif clock.is_trusted and abs(offset_ns) <= TOLERANCE_NS:
                # An older release, or a leader that was lost during a step, may have left some.
                if (
                    schema := self._store.view().schema
                ) != checked_schema and await self._has_future_events():
                    self._pending_step_ns = 0
                    term.restart_requested.set()
                checked_schema = schema
                is_silent = clock.now_ns() - clock.last_entry_ns > MAX_SILENCE_NS
                if is_silent and has_downtimes(self._store.view()):
                    with suppress(Unavailable):
                        await self._store.update(record_running)

    def _is_step_due(self, step_ns: int, overdue_s: float) -> bool:
        if overdue_s < 0:
            return False
        if step_ns < 0:
            return self._is_after_creation(self._clock.wall_ns())
        may_wait = self._clock.is_trusted and overdue_s < _MAX_UPDATE_WAIT_S
        return not (may_wait and has_running_update(self._store.view()))

    def _is_after_creation(self, time_ns: int) -> bool:
        """Return whether a time is plausible: the first root certificate is not valid earlier."""
        return all(time_ns > one.meta.created_ns - HOUR_NS for one in self._store.view().clusters)

    async def _has_future_events(self) -> bool:
        view, limit_ns = self._store.view(), self._clock.now_ns() + TOLERANCE_NS
        return self._is_after_creation(limit_ns) and bool(
            await asyncio.to_thread(plan_rewind, view, limit_ns)
        )

    def _judge(self, started_s: float) -> ClockVerdict:
        clock = self._clock
        nodes_ns, is_single = (
            clock.list_node_offsets_ns(self._node_id),
            len(self._store.view().nodes) < 2,
        )
        verdict = judge_clocks(clock.wall_offset_ns, nodes_ns, is_single_node=is_single)
        if clock.now_s() - started_s >= verdict.confirm_after_s:
            self._is_confirmed = True
            clock.step(0)
        is_trusted = clock.is_trusted = self._is_confirmed and not verdict.is_disputed
        may_use_calendar = is_trusted or self._ignores_doubts
        if may_use_calendar != self._may_use_calendar:
            self._may_use_calendar = may_use_calendar
            self._changed.notify()
        is_contradicted = verdict.confirm_after_s == UNDECIDED_S and not is_trusted
        self._set_problem(
            self._describe_problem() if verdict.blames_leader or is_contradicted else ""
        )
        return verdict

    @property
    def _ignores_doubts(self) -> bool:
        """Whether the level lets the leader sign and run its schedules at a doubtful time."""
        return is_change_disabled(self._store.view(), WRONG_LEADER_CLOCKS)

    def _describe_problem(self) -> str:
        clock = self._clock
        cause = "differs from those of the other nodes"
        if abs(offset_ns := clock.wall_offset_ns) > TOLERANCE_NS:
            cause = f"is {'ahead of' if offset_ns > 0 else 'behind'} the cluster's time"
        effect = "certificates and tokens may be refused"
        if not (clock.may_sign or self._ignores_doubts):
            effect = "it signs no certificates or identity tokens"
        if not self._may_use_calendar:
            effect += ", and starts no scheduled jobs or backups"
        return (
            f"it is the leader, and its clock {cause}, so {effect}: synchronize the clocks, as "
            "with `timedatectl set-ntp true`"
        )

    def _set_problem(self, problem: str) -> None:
        if problem and problem != self._clock.problem:
            log.warning("clock.wrong", offset_s=round(self._clock.wall_offset_ns / SECOND_NS))
        self._clock.problem = problem

    async def _follow_leader(self) -> bool:
        """Copy the leader's time; return False if it has sent none in time."""
        clock, sent_s, time_ns = self._clock, self._clock.now_s(), 0
        if address := self._leadership.leader_address:
            with suppress(Unavailable):
                time_ns = (await self._statuses.remote_status(address)).time_ns
        if not time_ns or clock.now_s() - sent_s > _MAX_ROUND_TRIP_S or self._leadership.is_leader:
            return False
        offset_ns = time_ns - clock.now_ns()
        clock.step(offset_ns if abs(offset_ns) > TOLERANCE_NS else 0)
        self._is_confirmed = clock.is_trusted = True
        self._pending_step_ns = None
        return True

    async def _save(self) -> None:
        epoch_ns = self._clock.epoch_ns - self._clock.lead_ns
        if self._is_confirmed and abs(epoch_ns - self._saved_epoch_ns) > SECOND_NS:
            self._saved_epoch_ns = epoch_ns
            await asyncio.to_thread(self._file.write, epoch_ns)
