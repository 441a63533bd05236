"""Receive Raft messages from peers: validate the sender, and stage snapshots on disk."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from manager.raft.applier import Applier
from manager.raft.core.messages import Message, MessageKind, SnapshotMeta
from manager.raft.core.raft import Raft
from manager.raft.members import MemberTable
from manager.raft.storage.interface import LogFailed, RaftStorage, StoredSnapshot
from manager.raft.transport.interface import MemberRemoved, RaftTransport, WrongMember
from skep.api.errors import Conflict, Forbidden, InvalidArgument
from skep.process.clock import Clock

_LEADER_AND_CANDIDATE_KINDS = frozenset(
    {MessageKind.APPEND, MessageKind.HEARTBEAT, MessageKind.VOTE, MessageKind.PRE_VOTE}
)


@dataclass(eq=False, slots=True)
class _Stream:
    sender: int
    count_unread_bytes: Callable[[], int]
    address: str
    unread_bytes: int = 0


class PeerReceiver:
    """Receives messages and snapshots from peers; tracks their addresses and last contact."""

    def __init__(
        self,
        raft_id: int,
        raft: Raft,
        storage: RaftStorage,
        transport: RaftTransport,
        applier: Applier,
        step: Callable[[Sequence[Message]], None],
        clock: Clock,
        on_failure: Callable[[LogFailed], None],
    ) -> None:
        self._raft_id = raft_id
        self._raft = raft
        self._storage = storage
        self._transport = transport
        self._applier = applier
        self._step = step
        self._clock = clock
        self._on_failure = on_failure
        self._announced_addresses: dict[int, str] = {}
        self._last_contact_s: dict[int, float] = {}
        self._staged_snapshot: StoredSnapshot | None = None
        self._is_receiving_snapshot = False
        self._is_deactivated = False
        self._streams: set[_Stream] = set()
        self.slowly_received_bytes = 0
        """A progress counter: the total bytes received in messages that took several ticks."""

    def deactivate(self) -> None:
        """Stop participating: another member reported that this one was removed.

        After `--force-new-cluster` the excluded managers would otherwise keep running the old
        cluster, in which they are a majority.
        """
        self._is_deactivated = True

    def accept_stream(self, sender: int, receiver: int, address: str, node_id: str) -> None:
        """Validate a new stream's greeting (its first message), and record the sender's address.

        node_id:  from the sender's certificate; "" without one.
        Errors:   WrongMember, MemberRemoved, Forbidden if the Raft id belongs to another node;
                  Conflict while the sender has a stream from another address, as a clone does.
        """
        if receiver != self._raft_id:
            raise WrongMember(receiver)
        member_table = self._applier.member_table
        self._reject_if_removed(sender)
        member = member_table.members.get(sender)
        if member is not None and node_id and member.node_id != node_id:
            raise Forbidden(f"raft member {sender} is not node {node_id}")
        # The server closes the streams of a machine that has moved, once it misses a ping.
        if any(s.sender == sender and s.address not in {"", address} for s in self._streams):
            raise Conflict(f"raft member {sender} is connected from another address")
        if address and sender != self._raft_id and self.address(sender) != address:
            self._announced_addresses[sender] = address
            self._transport.set_address(sender, address)
        self._transport.end_backoff(sender)  # a restarted member cannot vote until we reconnect

    @contextmanager
    def watch_stream(
        self, sender: int, count_unread_bytes: Callable[[], int], address: str = ""
    ) -> Iterator[None]:
        """Count partially received messages as contact with the peer while the block runs."""
        stream = _Stream(sender, count_unread_bytes, address)
        self._streams.add(stream)
        try:
            yield
        finally:
            self._streams.remove(stream)

    def report_partial_messages(self) -> None:
        """Report contact with each peer whose partial message has grown since the last call."""
        for stream in self._streams:
            previous_bytes, stream.unread_bytes = stream.unread_bytes, stream.count_unread_bytes()
            if stream.unread_bytes not in {0, previous_bytes} and not self._is_deactivated:
                self.slowly_received_bytes += max(stream.unread_bytes - previous_bytes, 0)
                self._last_contact_s[stream.sender] = self._clock.now_s()
                self._raft.report_contact(stream.sender)

    def receive(self, sender: int, messages: Sequence[Message]) -> None:
        """Pass an accepted stream's messages to Raft. Errors: MemberRemoved, InvalidArgument."""
        self._reject_if_removed(sender)
        self._last_contact_s[sender] = self._clock.now_s()
        for message in messages:
            if message.sender != sender or message.kind is MessageKind.SNAPSHOT:
                raise InvalidArgument(
                    "a raft message has the wrong sender, or is on the wrong stream"
                )
        if self._is_deactivated:
            messages = [
                message for message in messages if message.kind not in _LEADER_AND_CANDIDATE_KINDS
            ]
        self._step(messages)

    async def receive_snapshot(
        self, sender: int, message: Message, chunks: AsyncIterator[bytes]
    ) -> None:
        """Stage a snapshot on disk, then pass its message to Raft.

        Errors:  MemberRemoved, InvalidArgument, Conflict if another snapshot is being received,
                 and any error from `chunks`. A failed transfer leaves nothing on disk.
        """
        self._reject_if_removed(sender)
        snapshot = message.snapshot
        if message.sender != sender or message.kind is not MessageKind.SNAPSHOT or snapshot is None:
            raise InvalidArgument("a raft message has the wrong sender, or is on the wrong stream")
        if self._is_receiving_snapshot:
            raise Conflict("a snapshot is being received already")
        self._is_receiving_snapshot = True
        try:
            await self._drop_unused_snapshot()
            if snapshot.meta.index > self._applier.last_applied.index:
                self._staged_snapshot = await self._stage_snapshot(
                    snapshot.meta, snapshot.data, chunks
                )
            self._last_contact_s[sender] = self._clock.now_s()
            self._step([message])
        except LogFailed as error:
            # A member that waits for a snapshot writes nothing else, so it would never stop.
            self._on_failure(error)
            raise
        finally:
            self._is_receiving_snapshot = False

    def take_staged_snapshot(self, meta: SnapshotMeta) -> StoredSnapshot:
        """Return the staged snapshot once Raft has accepted it; the caller takes ownership."""
        staged, self._staged_snapshot = self._staged_snapshot, None
        assert staged is not None, "Raft accepted a snapshot that was not staged"
        assert staged.meta == meta, "the accepted snapshot is not the received one"
        return staged

    def on_member_table(self, member_table: MemberTable) -> None:
        """Update the transport's addresses from a new member table.

        An address that a peer announced in its greeting takes precedence until the table has it.
        """
        self._announced_addresses = {
            sender: address
            for sender, address in self._announced_addresses.items()
            if sender not in member_table.removed and member_table.address(sender) != address
        }
        self._transport.set_addresses({**member_table.addresses(), **self._announced_addresses})

    def address(self, raft_id: int) -> str | None:
        """Return the address that a member announced, or else its address in the member table."""
        return self._announced_addresses.get(raft_id) or self._applier.member_table.address(raft_id)

    def changed_addresses(self) -> dict[int, str]:
        """Return the announced addresses that differ from the member table, by Raft id."""
        members = self._applier.member_table.members
        return {
            sender: address
            for sender, address in self._announced_addresses.items()
            if sender in members
        }

    def had_contact_within(self, raft_id: int, max_age_s: float) -> bool:
        """Return whether a member was heard from in the last `max_age_s` seconds."""
        return self._clock.now_s() - self._last_contact_s.get(raft_id, float("-inf")) <= max_age_s

    def _reject_if_removed(self, sender: int) -> None:
        if sender in self._applier.member_table.removed:
            raise MemberRemoved(sender)

    async def _drop_unused_snapshot(self) -> None:
        """Delete a previously staged snapshot that the Raft core did not accept."""
        if self._staged_snapshot is not None and not self._raft.has_ready():
            staged, self._staged_snapshot = self._staged_snapshot, None
            await self._storage.delete_chunks(staged.handle)

    async def _stage_snapshot(
        self, meta: SnapshotMeta, encoded_member_table: bytes, chunks: AsyncIterator[bytes]
    ) -> StoredSnapshot:
        handle, count = await self._storage.stage_snapshot(), 0
        try:
            async for chunk in chunks:
                await self._storage.write_chunk(handle, count, chunk)
                count += 1
        except BaseException:
            await self._storage.delete_chunks(handle)
            raise
        return StoredSnapshot(
            meta=meta, encoded_member_table=encoded_member_table, chunk_count=count, handle=handle
        )
