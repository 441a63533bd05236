"""`Raft`, the interface between the consensus core and its driver (etcd's RawNode)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import wraps
from typing import Concatenate, ParamSpec, TypeVar

from manager.raft.core import candidate, follower, leader, members, proposing, reads, terms
from manager.raft.core.config import MemberConfig, ReadMode
from manager.raft.core.follower import become_follower
from manager.raft.core.log import RaftLog
from manager.raft.core.members import from_conf_state
from manager.raft.core.messages import (
    NO_ENTRY,
    NONE,
    ConfChange,
    ConfState,
    Entry,
    EntryId,
    EntryKind,
    Message,
    MessageKind,
    encode_conf_change,
)
from manager.raft.core.ready import Ready
from manager.raft.core.ready_tracker import ReadyTracker
from manager.raft.core.state import RaftState
from manager.raft.core.status import MemberStatus, RaftRole
from manager.raft.core.storage import Storage
from manager.raft.core.terms import check_term
from manager.raft.core.validation import check_message, check_stored_state
from skep.api.errors import SkepError

P = ParamSpec("P")
T = TypeVar("T")


def _fail_permanently(
    method: Callable[Concatenate[Raft, P], T],
) -> Callable[Concatenate[Raft, P], T]:
    """Repeat an unexpected error in every later call, so that no caller can swallow it."""

    @wraps(method)
    def call(raft: Raft, /, *args: P.args, **kwargs: P.kwargs) -> T:
        if raft.failure is not None:
            raise raft.failure
        try:
            return method(raft, *args, **kwargs)
        except SkepError:
            raise
        except Exception as error:
            raft.failure = error
            raise

    return call


class Raft:
    """One Raft member, without a clock, network or disk of its own.

    The driver passes in ticks and messages, and does the work that `ready` returns. Calls never
    block, and are not thread-safe. After an unexpected error, such as a violated invariant, the
    member must stop, because its further messages could be wrong: the next `tick` fails too.
    """

    def __init__(self, config: MemberConfig, storage: Storage) -> None:
        """Start as a follower with the stored state.

        Errors:  LogCorrupt when hard state, log and snapshot contradict one another; LogForked.
        """
        self.failure: Exception | None = None
        hard_state = check_stored_state(config, storage)
        meta = storage.snapshot().meta
        self._config = config
        self._state = RaftState(
            config,
            RaftLog(
                storage,
                committed=hard_state.commit,
                applied=max(config.applied, meta.index),
                max_apply_bytes=config.max_apply_bytes,
            ),
            hard_state,
        )
        self._state.switch_to_config(from_conf_state(storage.initial_state()[1]))
        become_follower(self._state, self._state.term, NONE)
        self._ready_tracker = ReadyTracker(self._state)

    @_fail_permanently
    def tick(self) -> None:
        """Advance the logical clock, which drives elections, heartbeats and the quorum check."""
        state = self._state
        if state.role is RaftRole.LEADER:
            leader.tick(state)
        elif follower.tick(state):
            candidate.campaign(state)

    @_fail_permanently
    def step(self, message: Message) -> None:
        """Process a message from a peer, or a response from a storage worker.

        The caller has authenticated `message.sender`.
        Errors:  MessageRefused (nothing changed); ProposalDropped, ProposalTooLarge (a proposal
                 that a peer forwarded).
        """
        check_message(self._state, message)
        if message.floor != NO_ENTRY and message.kind is not MessageKind.HEARTBEAT:
            candidate.learn_floor(self._state, message)
        if check_term(self._state, message):
            self._dispatch(message)

    @_fail_permanently
    def campaign(self) -> None:
        """Start an election now, if this member is promotable."""
        candidate.campaign(self._state)

    @_fail_permanently
    def propose(self, data: bytes, key: bytes = b"") -> EntryId | None:
        """Propose a command; return its entry's id, or None if it was forwarded to the leader.

        `proposals.py` tracks the outcome.
        Errors:  ProposalDropped, ProposalTooLarge. In both cases, nothing was appended.
        """
        return self._propose(Entry(data=data, key=key))

    @_fail_permanently
    def propose_conf_change(self, change: ConfChange, key: bytes = b"") -> EntryId | None:
        """Propose a conf change, like `propose`. Only one conf change may be pending.

        Errors:  as for `propose`; ChangeRefused if the change is invalid (on the leader only). An
                 invalid change that was forwarded is committed as an empty entry with the same key.
        """
        if self._state.role is RaftRole.LEADER and self._config.validate_conf_changes:
            proposing.check_conf_change(self._state, change)
        return self._propose(
            Entry(kind=EntryKind.CONF_CHANGE, data=encode_conf_change(change), key=key)
        )

    @_fail_permanently
    def read_index(self, context: bytes) -> None:
        """Request the index that a linearizable read must wait for: see `Ready.read_states`.

        The request is lost if the leader changes, so the caller must retry after a timeout.
        Errors:  ProposalDropped when no leader is known.
        """
        state = self._state
        request = Message(
            kind=MessageKind.READ_INDEX, to=state.leader, sender=state.id, context=context
        )
        if state.role is RaftRole.LEADER:
            reads.handle_read_index(state, request)
        else:
            follower.forward(state, request)

    def is_caught_up_sole_voter(self) -> bool:
        """Return whether this leader is the only voter, and has applied all committed entries."""
        state = self._state
        is_applied = state.log.applied == state.log.committed
        return is_applied and state.role is RaftRole.LEADER and reads.is_only_voter(state)

    def has_quorum_without(self, peer: int) -> bool:
        """Return whether the leader and the followers ahead of `peer` form a quorum without it."""
        return self._state.tracker.is_quorum_ahead_of(peer, self._state.id)

    @_fail_permanently
    def transfer_leader(self, to: int) -> None:
        """Transfer leadership to a voter, if there is a leader. Abort after an election timeout."""
        state = self._state
        if state.role is RaftRole.LEADER:
            leader.transfer_leadership(state, to)
        elif state.leader != NONE:
            # This kind of message carries the transferee in `vote`.
            state.send(state.build_message(MessageKind.TRANSFER_LEADER, state.leader, vote=to))

    @_fail_permanently
    def forget_leader(self) -> None:
        """Make a follower forget its leader, so that it may grant pre-votes immediately."""
        follower.forget_leader(self._state)

    @_fail_permanently
    def report_unreachable(self, peer: int) -> None:
        """Report that a message to a peer could not be sent."""
        if self._state.role is RaftRole.LEADER:
            leader.on_unreachable(self._state, peer)
        elif peer == self._state.leader:
            follower.on_leader_unreachable(self._state)

    def report_contact(self, peer: int) -> None:
        """Report that a part of a message has arrived from a peer, which is therefore alive.

        This only delays elections: it confirms no read, and extends no lease.
        """
        state = self._state
        if state.role is RaftRole.FOLLOWER and peer == state.leader:
            state.election_elapsed = 0
        elif state.role is RaftRole.LEADER and (progress := state.tracker.peers.get(peer)):
            progress.is_recently_active |= state.config.read_mode is ReadMode.SAFE

    def report_boot(self, delay_ticks: int) -> None:
        """Report that the disk may have gone back in time, and delay the first election.

        Meanwhile, peers that know more can say so, even if the log does not list them yet.
        """
        self._state.is_after_boot = True
        self._state.election_elapsed = -delay_ticks

    def report_disk(self, is_hung: bool) -> None:
        """Report whether writes hang. Meanwhile, this member starts no election."""
        self._state.is_disk_hung = is_hung

    def set_timing(self, election_ticks: int, heartbeat_ticks: int) -> None:
        """Change the timers. Errors: InvalidArgument.

        Members may use different timers. Do not call this in lease mode, which needs fixed timers.
        """
        assert self._config.read_mode is ReadMode.SAFE, "a lease needs fixed timers"
        self._config = self._state.config = replace(
            self._config, election_ticks=election_ticks, heartbeat_ticks=heartbeat_ticks
        )
        self._state.randomize_election_timeout()

    @_fail_permanently
    def report_snapshot(self, peer: int, is_ok: bool) -> None:
        """Report the result of a snapshot transfer. Appends to the peer are paused until then."""
        if self._state.role is RaftRole.LEADER:
            leader.on_snapshot_sent(self._state, peer, is_ok=is_ok)

    def has_ready(self) -> bool:
        """Return whether `ready` would return work."""
        return self._ready_tracker.has_ready()

    @_fail_permanently
    def ready(self) -> Ready:
        """Return the outstanding work, and mark it as in progress.

        Without asynchronous storage, call `advance` before the next `ready`.
        """
        return self._ready_tracker.next_ready()

    @_fail_permanently
    def advance(self) -> None:
        """Report that all work of the last `ready` is stored, sent and applied."""
        for message in self._ready_tracker.advance():
            if check_term(self._state, message):
                self._dispatch(message)

    @_fail_permanently
    def apply_conf_change(self, change: ConfChange) -> ConfState:
        """Apply a committed conf change, and return the new ConfState.

        Call it for each committed entry of kind CONF_CHANGE, in order, while applying it.
        Errors:  ChangeRefused if the change is invalid; every member then rejects it.
        """
        state = self._state
        state.switch_to_config(members.apply_change(state.tracker.config, change))
        if state.role is RaftRole.LEADER:
            leader.on_conf_change_applied(state)
        return state.tracker.config.conf_state()

    def status(self) -> MemberStatus:
        """Return this member's status."""
        state = self._state
        is_leader = state.role is RaftRole.LEADER
        return MemberStatus(
            id=state.id,
            soft_state=state.soft_state(),
            hard_state=state.hard_state(),
            conf=state.tracker.config.conf_state(),
            applied=state.log.applied,
            first_index=state.log.first_index(),
            last_index=state.log.last_index(),
            lead_transferee=state.lead_transferee,
            peers={i: p.status() for i, p in state.tracker.peers.items()} if is_leader else {},
        )

    def _propose(self, entry: Entry) -> EntryId | None:
        state = self._state
        if state.role is not RaftRole.LEADER:
            proposing.check_size(state, (entry,))
            self._dispatch(
                Message(kind=MessageKind.PROPOSE, to=state.id, sender=state.id, entries=(entry,))
            )
            return None
        proposing.propose(state, (entry,))
        return state.log.last_id()

    def _dispatch(self, message: Message) -> None:
        """Process a message of the current term, or one without a term."""
        state = self._state
        match message.kind:
            case MessageKind.VOTE | MessageKind.PRE_VOTE:
                candidate.handle_vote_request(state, message)
            case MessageKind.STORAGE_APPEND_REPLY:
                terms.on_stored(state, message)
            case MessageKind.STORAGE_APPLY_REPLY:
                proposing.on_applied(state, message.entries)
            case _ if state.role is RaftRole.LEADER:
                leader.step(state, message)
            case MessageKind.TIMEOUT_NOW if state.role is RaftRole.FOLLOWER:
                # A leader transfer skips pre-vote, since the leader itself requested this election.
                candidate.campaign(state, is_transfer=True)
            case _ if state.role is RaftRole.FOLLOWER:
                follower.step(state, message)
            case _:
                candidate.step(state, message)
