"""Elections: campaigning, voting and counting votes (raft §5.2, thesis §9.6)."""

from __future__ import annotations

from manager.raft.core import follower, leader, lost_entries
from manager.raft.core.errors import ProposalDropped
from manager.raft.core.messages import NO_ENTRY, NONE, EntryId, EntryKind, Message, MessageKind
from manager.raft.core.quorum import VoteResult
from manager.raft.core.replication import broadcast_append
from manager.raft.core.state import RaftState
from manager.raft.core.status import RaftRole

CAMPAIGN_TRANSFER = b"transfer"

_MAX_SKIPPED_TERMS = 1000

_REPLY_KINDS = {
    MessageKind.VOTE: MessageKind.VOTE_REPLY,
    MessageKind.PRE_VOTE: MessageKind.PRE_VOTE_REPLY,
}


def campaign(state: RaftState, *, is_transfer: bool = False) -> None:
    """Start an election, unless this member is the leader or is not promotable."""
    if (
        state.role is RaftRole.LEADER
        or not state.is_promotable()
        or _has_unapplied_conf_change(state)
    ):
        return
    if state.config.pre_vote and not is_transfer:
        _become_pre_candidate(state)
        _request_votes(state, MessageKind.PRE_VOTE, state.term + 1, b"")
    else:
        _become_candidate(state, CAMPAIGN_TRANSFER if is_transfer else b"")


def handle_vote_request(state: RaftState, message: Message) -> None:
    """Respond to a request for a vote or a pre-vote."""
    may_vote = (
        state.vote == message.sender
        or (state.vote == NONE and state.leader == NONE)
        or (message.kind is MessageKind.PRE_VOTE and message.term > state.term)
    )
    # Learners vote too: a conf change that is not in their log yet may have promoted them.
    is_granted = (
        may_vote
        and state.log.is_up_to_date(message.log_term, message.index)
        and EntryId(term=message.log_term, index=message.index) >= state.floor
    )
    # A removed member with a longer log can never lead, so it sends its commit index with the
    # rejection: the candidate may need that index to make progress.
    commit = 0 if is_granted or state.is_promotable() else state.log.committed
    state.send_after_append(
        Message(
            kind=_REPLY_KINDS[message.kind],
            to=message.sender,
            sender=state.id,
            # A granted pre-vote carries the requested term, which this member has not reached.
            term=message.term if is_granted else state.term,
            reject=not is_granted,
            commit=commit,
            log_term=state.log.term(commit) if commit else 0,
            floor=NO_ENTRY if is_granted else lost_entries.get_floor_for(state, message.sender),
        )
    )
    if is_granted and message.kind is MessageKind.VOTE:
        state.election_elapsed = 0
        state.vote = message.sender


def learn_floor(state: RaftState, message: Message) -> None:
    """Take the floor from an election's message of any term, and give up a hopeless campaign."""
    lost_entries.raise_floor(state, message.floor)
    is_campaigning = state.role in {RaftRole.PRE_CANDIDATE, RaftRole.CANDIDATE}
    if is_campaigning and state.floor > state.log.last_id():
        follower.become_follower(state, state.term, NONE)


def step(state: RaftState, message: Message) -> None:
    """Process a message of the current term as a candidate. Errors: ProposalDropped."""
    match message.kind:
        case MessageKind.APPEND | MessageKind.HEARTBEAT | MessageKind.SNAPSHOT:
            follower.become_follower(state, message.term, message.sender)
            follower.handle_leader_message(state, message)
        case MessageKind.VOTE_REPLY if state.role is RaftRole.CANDIDATE:
            _count_vote(state, message)
        case MessageKind.PRE_VOTE_REPLY if state.role is RaftRole.PRE_CANDIDATE:
            _count_vote(state, message)
        case MessageKind.PROPOSE:
            raise ProposalDropped("no leader is known")
        case _:
            return


def _become_candidate(state: RaftState, context: bytes) -> None:
    # After a boot, the next terms may have been used and forgotten. Other entries with the same
    # ids would hide a fork.
    skipped_terms = state.config.random_below(_MAX_SKIPPED_TERMS) if state.is_after_boot else 0
    state.reset(state.term + 1 + skipped_terms)
    state.vote = state.id
    state.role = RaftRole.CANDIDATE
    _request_votes(state, MessageKind.VOTE, state.term, context)


def _become_pre_candidate(state: RaftState) -> None:
    """Enter the pre-vote phase. Only the role changes; the term and the vote stay."""
    state.tracker.votes.clear()
    state.leader = NONE
    state.role = RaftRole.PRE_CANDIDATE


def _request_votes(state: RaftState, kind: MessageKind, term: int, context: bytes) -> None:
    last = state.log.last_id()
    for id_ in sorted(state.tracker.config.all_voters()):
        if id_ == state.id:
            # The candidate's own vote counts once it is stored.
            state.send_after_append(
                Message(kind=_REPLY_KINDS[kind], to=id_, sender=state.id, term=term)
            )
            continue
        state.send(
            Message(
                kind=kind,
                to=id_,
                sender=state.id,
                term=term,
                log_term=last.term,
                index=last.index,
                context=context,
                floor=lost_entries.get_floor_for(state, id_),
            )
        )


def _count_vote(state: RaftState, message: Message) -> None:
    log, tracker = state.log, state.tracker
    if message.commit > log.committed and log.matches(message.log_term, message.commit):
        # Abort the election: the newly committed entries may change the set of voters.
        log.commit_to(message.commit)
        follower.become_follower(state, state.term, NONE)
        return
    tracker.record_vote(message.sender, not message.reject)
    match tracker.tally_votes(tracker.votes):
        case VoteResult.WON if state.role is RaftRole.PRE_CANDIDATE:
            _become_candidate(state, b"")
        case VoteResult.WON:
            leader.become_leader(state)
            broadcast_append(state)
        case VoteResult.LOST:
            follower.become_follower(state, state.term, NONE)
        case VoteResult.PENDING:
            return


def _has_unapplied_conf_change(state: RaftState) -> bool:
    """Return whether a committed conf change has not been applied yet.

    Until it is, votes would be counted against an outdated configuration.
    """
    log = state.log
    return any(
        entry.kind is EntryKind.CONF_CHANGE
        for entry in log.scan(log.applied + 1, log.committed + 1, state.config.max_apply_bytes)
    )
