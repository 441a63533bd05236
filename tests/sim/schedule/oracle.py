"""The oracle: it observes all members, and checks Raft's invariants after every step.

Source: the safety properties of the Raft paper (Ongaro and Ousterhout, 2014, figure 3), and their
consequences for crashes, votes, acknowledgements and membership.
"""

from __future__ import annotations

from collections.abc import Sequence

from manager.raft.core.messages import ConfState, Entry, HardState, Message, MessageKind
from manager.raft.core.storage import MemoryLog
from tests.sim.schedule.machine import MachineState, chain

# A vote request or a heartbeat reply may be sent before the term is stored, since no member relies
# on it. Other members do rely on these kinds.
_BINDING = frozenset(
    {
        MessageKind.APPEND,
        MessageKind.APPEND_REPLY,
        MessageKind.HEARTBEAT,
        MessageKind.SNAPSHOT,
        MessageKind.TIMEOUT_NOW,
        MessageKind.VOTE_REPLY,
    }
)


class InvariantViolation(AssertionError):
    """A schedule violated one of Raft's invariants."""


def _require(holds: bool, rule: str) -> None:
    if not holds:
        raise InvariantViolation(rule)


class Oracle:
    """The history of the whole cluster, and the verdict on each step."""

    def __init__(self) -> None:
        self._first = 0
        self._leaders: dict[int, int] = {}
        self._entries: dict[tuple[int, int], tuple[Entry, int]] = {}
        self._committed: dict[int, tuple[Entry, int]] = {}
        self._digests: dict[int, bytes] = {0: b""}
        self._confs: dict[int, ConfState] = {}
        self._votes: dict[tuple[int, int], int] = {}
        self._terms: dict[int, int] = {}
        self._forgettable_terms: dict[int, int] = {}
        self._confirmed: dict[tuple[int, int], int] = {}
        self.acknowledged: set[bytes] = set()

    @property
    def last_committed(self) -> int:
        """The highest index that any member has committed."""
        return max(self._committed, default=self._first)

    @property
    def last_term(self) -> int:
        """The highest term that a member has bound itself to."""
        return max([*self._terms.values(), *self._leaders], default=0)

    @property
    def history(self) -> bytes:
        """The digest of all committed entries."""
        return self._digests[max(self._digests)]

    def begin(self, index: int, digest: bytes, conf: ConfState) -> None:
        """Record the initial state of all members."""
        self._first = index
        self._digests[index] = digest
        self._confs[index] = conf

    def record_sent(self, message: Message) -> None:
        """Record the term, vote and entries that a message binds its sender to, and check them."""
        if message.kind not in _BINDING:
            return
        sender, term = message.sender, message.term
        self._terms[sender] = max(term, self._terms.get(sender, 0))
        if message.kind is MessageKind.VOTE_REPLY and not message.reject:
            self._vote(sender, term, message.to)
        elif message.kind is MessageKind.APPEND_REPLY and not message.reject:
            self._confirmed[sender, term] = max(
                message.index, self._confirmed.get((sender, term), 0)
            )
        elif message.kind is MessageKind.HEARTBEAT:
            self._check_heartbeat(message)

    def record_old_disk(self, member: int) -> None:
        """Let a member forget its terms and votes so far. It must still not vote twice."""
        self._forgettable_terms[member] = self.last_term
        self._terms.pop(member, None)

    def _vote(self, voter: int, term: int, candidate: int) -> None:
        before = self._votes.setdefault((voter, term), candidate)
        rule = f"{voter} voted for {before} and for {candidate} in term {term}"
        _require(before == candidate, rule)

    def _check_heartbeat(self, heartbeat: Message) -> None:
        # A follower would take a higher index for a sign that it has lost entries.
        follower, commit = heartbeat.to, heartbeat.commit
        rule = f"{heartbeat.sender} tells {follower} to commit the unconfirmed entry {commit}"
        _require(commit <= self._confirmed.get((follower, heartbeat.term), 0), rule)

    def check_written(self, log: MemoryLog, entries: Sequence[Entry]) -> None:
        """Check log matching: equal index and term mean an equal entry and an equal predecessor."""
        for entry in entries:
            entry_id = (entry.index, entry.term)
            previous_term = log.term(entry.index - 1) if entry.index > log.first_index() else -1
            recorded, recorded_previous = self._entries.setdefault(entry_id, (entry, previous_term))
            _require(recorded == entry, f"two entries at {entry_id}")
            if previous_term >= 0 and recorded_previous >= 0:
                _require(
                    previous_term == recorded_previous,
                    f"entries at {entry_id} with different pasts",
                )

    def check_restart(self, member: int, hard_state: HardState) -> None:
        """Check that a crash lost no term or vote that was sent to other members."""
        sent_term = self._terms.get(member, 0)
        _require(hard_state.term >= sent_term, f"{member} forgot term {sent_term}")
        voted = self._votes.get((member, hard_state.term))
        if voted is not None and hard_state.term > self._forgettable_terms.get(member, 0):
            _require(hard_state.vote == voted, f"{member} forgot its vote in {hard_state.term}")

    def check_leader(self, member: int, term: int, log: MemoryLog) -> None:
        """Check election safety and leader completeness for a member that leads."""
        before = self._leaders.get(term)
        if before == member:
            return
        _require(before is None, f"{before} and {member} both lead term {term}")
        self._leaders[term] = member
        self._vote(member, term, member)
        for index in range(log.first_index(), self.last_committed + 1):
            if index not in self._committed:
                continue
            entry, commit_term = self._committed[index]
            if commit_term >= term:
                continue
            has_entry = index <= log.last_index() and log.term(index) == entry.term
            _require(has_entry, f"{member} leads term {term} without entry {index} of {entry.term}")

    def check_committed(self, member: int, term: int, entries: Sequence[Entry]) -> None:
        """Check state machine safety: one entry per index, in order."""
        for entry in entries:
            recorded, _ = self._committed.setdefault(entry.index, (entry, term))
            _require(recorded == entry, f"{member} committed another entry at {entry.index}")
            if entry.index not in self._digests and entry.index - 1 in self._digests:
                self._digests[entry.index] = chain(self._digests[entry.index - 1], entry)

    def check_commit_index(self, member: int, before: int, after: int, log: MemoryLog) -> None:
        """Check that a commit index only grows, and never exceeds its member's log."""
        _require(after >= before, f"{member} committed {before} and then {after}")
        _require(after <= log.last_index(), f"{member} has no entry {after}, but committed it")
        recorded = self._committed.get(after)
        if recorded is not None and after >= log.first_index():
            is_same_term = log.term(after) == recorded[0].term
            _require(is_same_term, f"{member} committed {after} of another term")

    def check_applied(self, member: int, state: MachineState) -> None:
        """Check that all members that applied an index have the same history."""
        recorded = self._digests.get(state.index)
        _require(recorded is not None, f"{member} applied {state.index} before it was committed")
        _require(recorded == state.digest, f"{member} has another history at {state.index}")

    def check_read(self, requested_index: int, served_index: int) -> None:
        """Check that a read sees every entry that was committed when it was requested."""
        _require(
            served_index >= requested_index,
            f"a read as of {requested_index} was answered by {served_index}",
        )

    def check_conf_change(self, index: int, conf: ConfState) -> None:
        """Check that a change led every member to the same membership."""
        recorded = self._confs.setdefault(index, conf)
        _require(recorded == conf, f"the change at {index} led to {recorded} and to {conf}")

    def conf_at(self, index: int) -> ConfState:
        """Return the membership as of an index."""
        return self._confs[max(conf_index for conf_index in self._confs if conf_index <= index)]

    def check_truncation(
        self, append: Message, terms_before: dict[int, int], last_after: int
    ) -> None:
        """Check that an append truncated the log only at a conflict."""
        if last_after < max(terms_before):
            _require(
                any(
                    terms_before.get(entry.index, entry.term) != entry.term
                    for entry in append.entries
                ),
                "an append that agreed cut the log",
            )
