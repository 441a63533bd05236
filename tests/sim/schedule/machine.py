"""The simulation's state machine: it folds all applied entries into one digest."""

from __future__ import annotations

import hashlib

import msgspec

from manager.raft.core.messages import ConfState, Entry


def chain(digest: bytes, entry: Entry) -> bytes:
    """Return the digest of a history that is one entry longer."""
    parts = (digest, entry.term, entry.index, int(entry.kind), entry.data, entry.key)
    return hashlib.blake2b(msgspec.msgpack.encode(parts), digest_size=16).digest()


class MachineState(msgspec.Struct, frozen=True):
    """A snapshot's contents: the history's digest, and the keys of the proposals in it."""

    index: int = 0
    digest: bytes = b""
    keys: frozenset[bytes] = frozenset()


class Machine:
    """Applies entries one by one."""

    def __init__(self) -> None:
        self.state = MachineState()
        self.conf = ConfState()

    def apply(self, entry: Entry) -> None:
        """Apply the next entry of the log."""
        state = self.state
        assert entry.index == state.index + 1, f"applied {state.index}, then {entry.index}"
        assert not entry.key or entry.key not in state.keys, f"{entry.key!r} was applied twice"
        keys = state.keys | {entry.key} if entry.key else state.keys
        self.state = MachineState(entry.index, chain(state.digest, entry), keys)

    def encode(self) -> bytes:
        """Return the state as a snapshot's data."""
        return msgspec.msgpack.encode(self.state)

    def restore(self, data: bytes, conf: ConfState) -> None:
        """Restore the state from a snapshot."""
        self.state = msgspec.msgpack.decode(data, type=MachineState) if data else MachineState()
        self.conf = conf
