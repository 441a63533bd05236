"""Mutations of Raft: each disables one safety rule, to check that the simulation detects it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from manager.raft.core import (
    candidate,
    follower,
    leader,
    lost_entries,
    proposing,
    reads,
    replication,
    terms,
)
from manager.raft.core.log import RaftLog
from manager.raft.core.messages import ConfChange, Entry, Message, MessageKind, Snapshot
from manager.raft.core.state import RaftState
from tests.sim.schedule.plan import Plan

Mutation = Callable[[pytest.MonkeyPatch, Plan], Plan]


def votes_are_not_persisted(_: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Let a member vote again in the same term after a crash."""
    return replace(plan, driver=replace(plan.driver, persists_votes=False))


def acknowledged_before_the_sync(_: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Send messages before the state that they acknowledge is on disk."""
    return replace(plan, driver=replace(plan.driver, syncs_before_sending=False))


def older_terms_commit_by_counting(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Count an entry of an earlier term as committed once a majority has it (raft figure 8)."""

    def maybe_commit(state: RaftState) -> bool:
        index = state.tracker.committed()
        if index <= state.log.committed:
            return False
        state.log.commit_to(index)
        return True

    patch.setattr(leader, "maybe_commit", maybe_commit)
    return plan


def snapshots_raise_the_commit_index_unchecked(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Commit a snapshot's index whenever the log is long enough, without comparing terms."""
    original = follower._restore

    def restore(state: RaftState, received: Snapshot) -> bool:
        if received.meta.index <= state.log.last_index():
            state.log.commit_to(received.meta.index)
            return False
        return original(state, received)

    patch.setattr(follower, "_restore", restore)
    return replace(plan, driver=replace(plan.driver, snapshot_every=4, keep_entries=0))


def concurrent_conf_changes(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Accept a configuration change while another one is in progress."""

    def check_conf_change(state: RaftState, change: ConfChange) -> None:
        del state, change

    patch.setattr(proposing, "check_conf_change", check_conf_change)
    return plan


def heartbeats_carry_the_whole_commit_index(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Send a follower a commit index above its match index."""

    def send_heartbeat(state: RaftState, to: int, context: bytes) -> None:
        state.send(
            Message(
                kind=MessageKind.HEARTBEAT, to=to, sender=state.id, term=state.term,
                commit=min(state.log.committed, state.tracker.peers[to].next - 1),
                context=context,
            )
        )  # fmt: skip

    patch.setattr(replication, "send_heartbeat", send_heartbeat)
    return plan


def appends_truncate_matching_entries(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Let a delayed append truncate later entries, although it matches the log."""

    def maybe_append(
        self: RaftLog, prev_term: int, prev_index: int, entries: tuple[Entry, ...], commit: int
    ) -> int | None:
        if not self.matches(prev_term, prev_index):
            return None
        uncommitted = [entry for entry in entries if entry.index > self.committed]
        if uncommitted:
            self.append(uncommitted)
        last_new = prev_index + len(entries)
        self.commit_to(min(commit, last_new))
        return last_new

    patch.setattr(RaftLog, "maybe_append", maybe_append)
    return plan


def stale_acknowledgements_count(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Count an acknowledgement of an earlier term in this one."""
    original = terms.check_term

    def check_term(state: RaftState, message: Message) -> bool:
        is_old = 0 < message.term < state.term
        return (is_old and message.kind is MessageKind.APPEND_REPLY) or original(state, message)

    patch.setattr("manager.raft.core.raft.check_term", check_term)
    return plan


def shorter_logs_win_votes(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Grant a vote regardless of the candidate's log."""

    def is_up_to_date(self: RaftLog, term: int, index: int) -> bool:
        del self, term, index
        return True

    patch.setattr(RaftLog, "is_up_to_date", is_up_to_date)
    return plan


def two_votes_in_a_term(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Grant every vote request, even several in one term."""
    original = candidate.handle_vote_request

    def handle_vote_request(state: RaftState, message: Message) -> None:
        if message.kind is MessageKind.VOTE:
            state.vote = message.sender
        original(state, message)

    patch.setattr(candidate, "handle_vote_request", handle_vote_request)
    return plan


def reads_skip_the_quorum_check(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Serve reads without confirming that the leader still leads."""

    def is_only_voter(state: RaftState) -> bool:
        del state
        return True

    patch.setattr(reads, "is_only_voter", is_only_voter)
    return plan


def appends_skip_the_consistency_check(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Acknowledge an append although the preceding entry does not match."""

    def maybe_append(
        self: RaftLog, prev_term: int, prev_index: int, entries: tuple[Entry, ...], commit: int
    ) -> int | None:
        del prev_term
        if prev_index > self.last_index():
            return None
        for offset, entry in enumerate(entries):
            if not self.matches(entry.term, entry.index):
                self.append(list(entries[offset:]))
                break
        last_new = prev_index + len(entries)
        self.commit_to(min(commit, last_new))
        return last_new

    patch.setattr(RaftLog, "maybe_append", maybe_append)
    return plan


def lost_entries_leave_the_vote(patch: pytest.MonkeyPatch, plan: Plan) -> Plan:
    """Let a member vote and campaign although it knows that it has forgotten entries."""
    patch.setattr(lost_entries, "raise_floor", lambda _state, _entry: None)
    return replace(plan, probabilities=replace(plan.probabilities, old_disk=0.1))


# Random runs detect these within a few seeds; test_directed.py covers the other two.
MUTATIONS: tuple[Mutation, ...] = (
    votes_are_not_persisted,
    acknowledged_before_the_sync,
    snapshots_raise_the_commit_index_unchecked,
    concurrent_conf_changes,
    heartbeats_carry_the_whole_commit_index,
    appends_truncate_matching_entries,
    shorter_logs_win_votes,
    two_votes_in_a_term,
    reads_skip_the_quorum_check,
    appends_skip_the_consistency_check,
    lost_entries_leave_the_vote,
)
