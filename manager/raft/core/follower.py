"""A follower: accepts the leader's entries, snapshots and commit index."""

from __future__ import annotations

from manager.raft.core import lost_entries
from manager.raft.core.config import ReadMode
from manager.raft.core.errors import MessageRefused, ProposalDropped
from manager.raft.core.members import from_conf_state
from manager.raft.core.messages import NO_ENTRY, NONE, EntryId, Message, MessageKind, Snapshot
from manager.raft.core.ready import ReadState
from manager.raft.core.state import RaftState
from manager.raft.core.status import RaftRole

_GRACE_HEARTBEATS = 3
_STAGGER_HEARTBEATS = 2


def become_follower(state: RaftState, term: int, leader: int) -> None:
    """Follow `leader` in `term`; NONE if the leader is not known yet."""
    state.reset(term)
    state.role = RaftRole.FOLLOWER
    state.leader = leader


def tick(state: RaftState) -> bool:
    """Advance the election timer of a follower or candidate; return True when it expires."""
    state.election_elapsed += 1
    if state.election_elapsed < state.election_timeout:
        return False
    if not state.is_promotable():
        forget_leader(state)  # voters forget the leader when they campaign
        return False
    state.election_elapsed = 0
    return True


def step(state: RaftState, message: Message) -> None:
    """Process a message of the current term. Errors: ProposalDropped, MessageRefused."""
    match message.kind:
        case MessageKind.APPEND | MessageKind.HEARTBEAT | MessageKind.SNAPSHOT:
            if state.leader not in {NONE, message.sender}:
                raise MessageRefused(
                    f"{message.sender} claims to lead term {state.term}, which {state.leader} leads"
                )
            state.election_elapsed = 0
            state.leader = message.sender
            handle_leader_message(state, message)
        case MessageKind.PROPOSE:
            _forward_proposal(state, message)
        case MessageKind.READ_INDEX_REPLY:
            state.read_states.append(ReadState(index=message.index, context=message.context))
        case _:
            return


def handle_leader_message(state: RaftState, message: Message) -> None:
    """Process a message from this term's leader."""
    if lost_entries.check_fork(state, message):
        return
    match message.kind:
        case MessageKind.APPEND:
            _handle_append(state, message)
        case MessageKind.HEARTBEAT:
            _handle_heartbeat(state, message)
        case _:
            assert message.snapshot is not None
            restored = _restore(state, message.snapshot)
            index = state.log.last_index() if restored else state.log.committed
            _acknowledge(state, message.sender, index)


def on_leader_unreachable(state: RaftState) -> None:
    """Shorten the election timeout, unless the leader responds within a few heartbeats.

    All followers notice a dead leader at the same time, so their campaigns are staggered by id to
    avoid a split vote. Pre-vote keeps a follower with a bad connection from deposing the leader.
    """
    config = state.config
    if not config.pre_vote or config.read_mode is ReadMode.LEASE:
        return
    candidates = state.tracker.config.all_voters() - {state.leader}
    rank = sum(voter < state.id for voter in candidates)
    # Add one tick, so that the other followers' leases expire before the first pre-vote arrives.
    delay_ticks = 1 + rank * _STAGGER_HEARTBEATS * config.heartbeat_ticks
    grace_ticks = _GRACE_HEARTBEATS * config.heartbeat_ticks
    state.election_timeout = config.election_ticks + delay_ticks % config.election_ticks
    state.election_elapsed = max(state.election_elapsed, config.election_ticks - grace_ticks)


def forget_leader(state: RaftState) -> None:
    """Stop following the leader, in the same term."""
    if state.role is RaftRole.FOLLOWER and state.config.read_mode is not ReadMode.LEASE:
        # With lease reads, the follower could otherwise vote within the lease that it granted.
        state.leader = NONE


def forward(state: RaftState, message: Message) -> None:
    """Forward a message to the leader. Errors: ProposalDropped when the leader is unknown."""
    if state.leader == NONE:
        raise ProposalDropped("no leader is known")
    state.send(message)


def _restore(state: RaftState, snapshot: Snapshot) -> bool:
    """Restore the log and the configuration from a snapshot; return False if it is ignored.

    A snapshot is ignored if it is out of date, or does not include this member. It is also ignored
    while committed entries are being applied, because a conf change among them would be applied on
    top of the snapshot's configuration. The leader then retries.
    """
    meta = snapshot.meta
    assert state.role is RaftRole.FOLLOWER
    if meta.index <= state.log.committed or state.log.applied < state.log.applying:
        return False
    configuration = from_conf_state(meta.conf)
    if state.id not in configuration.all_members():
        return False
    if state.log.matches(meta.term, meta.index):
        # The log already has these entries; only the commit index may be new.
        state.log.commit_to(meta.index)
        return False
    state.log.restore(snapshot)
    state.switch_to_config(configuration)
    return True


def _forward_proposal(state: RaftState, message: Message) -> None:
    if not state.config.forward_proposals:
        raise ProposalDropped("this manager is not the leader, and proposal forwarding is disabled")
    forwarded = Message(
        kind=MessageKind.PROPOSE,
        to=state.leader,
        sender=state.id,
        entries=message.entries,
    )
    forward(state, forwarded)


def _handle_heartbeat(state: RaftState, message: Message) -> None:
    if state.is_after_boot:
        # A leader that was elected meanwhile does not know what this member has confirmed.
        lost_entries.raise_floor(state, message.floor)
        state.is_after_boot = False
    if lost_entries.has_lost(state, message):
        _report_lost_entries(state, message)
        return
    if message.commit > state.log.committed and lost_entries.may_commit(state, message):
        state.log.commit_to(message.commit)
    state.send(
        state.build_message(
            MessageKind.HEARTBEAT_REPLY,
            message.sender,
            context=message.context,
            applied=state.log.applied,
        )
    )


def _report_lost_entries(state: RaftState, heartbeat: Message) -> None:
    """Ask for the entries again. The floor is stored first, since the leader then forgets it."""
    index = max(heartbeat.match.index, heartbeat.commit)
    # Only a log with an entry of this term surely has the entries confirmed to earlier leaders.
    lost_entries.raise_floor(state, EntryId(term=state.term, index=index))
    if heartbeat.match == NO_ENTRY:
        # A leader up to 0.5.0 lowers a match index only in a new term.
        become_follower(state, state.term + 1, NONE)
    else:
        kind = MessageKind.HEARTBEAT_REPLY
        state.send_after_append(
            state.build_message(kind, heartbeat.sender, index=index, reject=True)
        )


def _handle_append(state: RaftState, message: Message) -> None:
    log = state.log
    if message.index < log.committed:
        # The logs always match up to the commit index.
        _acknowledge(state, message.sender, log.committed)
        return
    matched = log.maybe_append(message.log_term, message.index, message.entries, message.commit)
    if matched is not None:
        _acknowledge(state, message.sender, matched)
        return
    # Entries with a higher term than the leader's entry cannot match, so the hint skips them all.
    hint = log.find_conflict_by_term(min(message.index, log.last_index()), message.log_term)
    state.send_after_append(
        state.build_message(
            MessageKind.APPEND_REPLY,
            message.sender,
            index=message.index,
            reject=True,
            reject_hint=hint.index,
            log_term=hint.term,
        )
    )


def _acknowledge(state: RaftState, leader: int, index: int) -> None:
    state.send_after_append(state.build_message(MessageKind.APPEND_REPLY, leader, index=index))
