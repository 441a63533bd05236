"""A leader: replicates its log and processes the followers' replies."""

from __future__ import annotations

from manager.raft.core import follower, proposing, reads
from manager.raft.core.messages import NONE, Entry, Message, MessageKind
from manager.raft.core.progress import Progress
from manager.raft.core.replication import (
    broadcast_append,
    broadcast_heartbeat,
    maybe_commit,
    send_all_appends,
    send_append,
)
from manager.raft.core.state import RaftState
from manager.raft.core.status import ProgressState, RaftRole


def become_leader(state: RaftState) -> None:
    """Become the leader of the current term, and append an empty entry."""
    state.reset(state.term)
    state.leader = state.id
    state.role = RaftRole.LEADER
    state.is_after_boot = False
    own_progress = state.tracker.peers[state.id]
    own_progress.become_replicate()
    own_progress.is_recently_active = True
    # Any unapplied entry may be a conf change, so reject conf changes until all are applied.
    state.pending_conf_index = state.log.last_index()
    is_appended = proposing.append(state, [Entry()])
    assert is_appended, "an empty entry has no size, so it is always appended"


def tick(state: RaftState) -> None:
    """Advance one tick: send heartbeats, check the quorum, abort a timed-out leader transfer."""
    state.heartbeat_elapsed += 1
    state.election_elapsed += 1
    if state.election_elapsed >= state.config.election_ticks:
        state.election_elapsed = 0
        if state.config.check_quorum:
            _check_quorum(state)
        state.lead_transferee = NONE
    if state.role is RaftRole.LEADER and state.heartbeat_elapsed >= state.config.heartbeat_ticks:
        state.heartbeat_elapsed = 0
        broadcast_heartbeat(state, state.reads.last_context())


def step(state: RaftState, message: Message) -> None:
    """Process a message of the current term. Errors: ProposalDropped, ProposalTooLarge."""
    match message.kind:
        case MessageKind.APPEND_REPLY:
            _on_append_reply(state, message)
        case MessageKind.HEARTBEAT_REPLY:
            _on_heartbeat_reply(state, message)
        case MessageKind.PROPOSE:
            proposing.propose(state, message.entries)
        case MessageKind.READ_INDEX:
            reads.handle_read_index(state, message)
        case MessageKind.TRANSFER_LEADER:
            transfer_leadership(state, message.vote)  # `vote` holds the transferee's id
        case _:
            return


def transfer_leadership(state: RaftState, transferee: int) -> None:
    """Transfer leadership to a voter once it has caught up; drop proposals until then."""
    peer = state.tracker.peers.get(transferee)
    if peer is None or peer.is_learner or transferee == state.lead_transferee:
        return
    state.lead_transferee = NONE
    if transferee == state.id:
        return
    state.election_elapsed = 0
    state.lead_transferee = transferee
    if peer.match == state.log.last_index():
        _send_timeout_now(state, transferee)
    else:
        send_append(state, transferee)


def on_unreachable(state: RaftState, id_: int) -> None:
    """Handle a failed send: in-flight appends are probably lost too, so start probing."""
    peer = state.tracker.peers.get(id_)
    if peer and peer.state is ProgressState.REPLICATE:
        peer.become_probe()


def on_snapshot_sent(state: RaftState, id_: int, *, is_ok: bool) -> None:
    """Handle the end of a snapshot transfer, successful or not, by probing the follower."""
    peer = state.tracker.peers.get(id_)
    if peer is None or peer.state is not ProgressState.SNAPSHOT:
        return
    if not is_ok:
        peer.pending_snapshot = 0
    peer.become_probe()
    # Before sending more, wait for the member's reply to the snapshot or the next heartbeat.
    peer.is_append_flow_paused = True


def on_conf_change_applied(state: RaftState) -> None:
    """Handle an applied conf change: step down if removed, otherwise commit and replicate."""
    configuration = state.tracker.config
    if state.id not in configuration.all_members() or state.id in configuration.learners:
        if state.config.step_down_on_removal:
            follower.become_follower(state, state.term, NONE)
        return
    if maybe_commit(state):
        # A smaller quorum may already have entries that the larger one lacked.
        broadcast_append(state)
    else:
        for id_ in state.tracker.ids:
            if id_ != state.id:
                send_append(state, id_, send_if_empty=False)
    if state.lead_transferee not in configuration.all_voters():
        state.lead_transferee = NONE


def _check_quorum(state: RaftState) -> None:
    if not state.tracker.is_quorum_active():
        follower.become_follower(state, state.term, NONE)
    for id_, peer in state.tracker.peers.items():
        if id_ != state.id:
            peer.is_recently_active = False


def _on_append_reply(state: RaftState, message: Message) -> None:
    peer = state.tracker.peers.get(message.sender)
    if peer is None:
        return
    peer.is_recently_active = True
    if message.reject:
        _on_rejection(state, peer, message)
        return
    is_probe_ack = peer.state is ProgressState.PROBE and peer.match == message.index
    if not peer.maybe_update(message.index) and not is_probe_ack:
        return
    _resume_replication(state, peer, message.index)
    if maybe_commit(state):
        reads.release_pending(state)
        broadcast_append(state)
    elif message.sender != state.id and peer.can_bump_commit(state.log.committed):
        send_append(state, message.sender)
    if message.sender != state.id:
        send_all_appends(state, message.sender)
    if message.sender == state.lead_transferee and peer.match == state.log.last_index():
        _send_timeout_now(state, message.sender)


def _on_rejection(state: RaftState, peer: Progress, message: Message) -> None:
    if peer.state is ProgressState.PROBE and message.index == peer.match == peer.next - 1:
        # It rejects an entry that it has confirmed. Up to 0.5.0, it reports that in no other way.
        peer.forget_match()
    hint = message.reject_hint
    if message.log_term:
        # Skip the leader's entries with a higher term than the follower's hint: they cannot match.
        hint = state.log.find_conflict_by_term(hint, message.log_term).index
    if peer.maybe_decrement_to(message.index, hint):
        if peer.state is ProgressState.REPLICATE:
            peer.become_probe()
        send_append(state, message.sender)


def _resume_replication(state: RaftState, peer: Progress, index: int) -> None:
    """Move to REPLICATE, or free in-flight appends, after a successful append."""
    match peer.state:
        case ProgressState.PROBE:
            peer.become_replicate()
        case ProgressState.SNAPSHOT:
            # The follower has caught up if the leader's log continues from its match index.
            if peer.match + 1 >= state.log.first_index():
                peer.become_probe()
                peer.become_replicate()
        case ProgressState.REPLICATE:
            peer.inflights.free_to(index)


def _on_heartbeat_reply(state: RaftState, message: Message) -> None:
    peer = state.tracker.peers.get(message.sender)
    if peer is None:
        return
    peer.is_recently_active = True
    peer.is_append_flow_paused = False
    peer.applied = message.applied
    if message.reject and message.index == peer.match:
        peer.forget_match()
    if peer.match < state.log.last_index() or peer.state is ProgressState.PROBE:
        send_append(state, message.sender)
    if message.context:
        reads.handle_heartbeat_ack(state, message.sender, message.context)


def _send_timeout_now(state: RaftState, to: int) -> None:
    # Members will vote for the successor within this leader's lease, so the lease ends here.
    state.has_transferred_leadership = True
    state.send(state.build_message(MessageKind.TIMEOUT_NOW, to))
