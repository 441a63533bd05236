"""A deterministic model of a raft log's content after each step of a writer.

Each step stores its number as the vote of the hard state, so a log shows its last step.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from manager.raft.core.messages import Entry, EntryId, HardState, SnapshotMeta

_CHUNKS = 3


@dataclass(frozen=True)
class LogModel:
    """The content of a log. A snapshot's chunks are derived from its metadata."""

    step: int = 0
    start: EntryId = field(default_factory=lambda: EntryId(term=0, index=0))
    entries: tuple[Entry, ...] = ()
    snapshot: SnapshotMeta = field(default_factory=SnapshotMeta)

    @property
    def last(self) -> int:
        """The index of the last entry."""
        return self.start.index + len(self.entries)

    @property
    def hard_state(self) -> HardState:
        """The hard state, which records the step in its term and vote."""
        return HardState(term=self.step, vote=self.step, commit=self.start.index)

    def term(self, index: int) -> int:
        """Return the term of an entry or of the start."""
        offset = index - self.start.index
        return self.entries[offset - 1].term if offset else self.start.term

    def compacted(self, index: int) -> LogModel:
        """Return the model without the entries up to `index`."""
        start = EntryId(index=index, term=self.term(index))
        return replace(self, start=start, entries=self.entries[index - self.start.index :])


def next_kind(model: LogModel) -> str:
    """Return the kind of the next step."""
    roll = random.Random(model.step).random()
    if roll < 0.7 or model.last < 20:
        return "append"
    if roll < 0.8:
        return "receive"
    return "snapshot" if roll < 0.95 else "reseal"


def next_model(model: LogModel) -> LogModel:
    """Return the content after one more step."""
    rng = random.Random(model.step)
    step = model.step + 1
    match next_kind(model):
        case "append":
            retained = len(model.entries) - rng.randint(0, min(3, len(model.entries)))
            new = tuple(
                Entry(term=step, index=model.start.index + retained + n, data=rng.randbytes(200))
                for n in range(1, rng.randint(2, 6))
            )
            return replace(model, step=step, entries=model.entries[:retained] + new)
        case "receive":
            meta = SnapshotMeta(index=model.last + 5, term=step)
            start = EntryId(index=meta.index, term=step)
            return LogModel(step=step, start=start, entries=(), snapshot=meta)
        case "reseal":
            return replace(model, step=step)
        case _:
            index = max(model.last - 8, model.snapshot.index, model.start.index)
            meta = SnapshotMeta(index=index, term=model.term(index))
            retained = max(index - 4, model.start.index)
            return replace(model.compacted(retained), step=step, snapshot=meta)


def chunks(meta: SnapshotMeta) -> list[bytes]:
    """Return the chunks of the snapshot with this meta."""
    return [random.Random(f"{meta.index} {n}").randbytes(9000) for n in range(_CHUNKS)]


def model_at(step: int) -> LogModel:
    """Return the content after a number of steps."""
    model = LogModel()
    for model in iter_models():
        if model.step == step:
            return model
    raise AssertionError(model)


def iter_models() -> Iterator[LogModel]:
    """Yield the content after 0, 1, 2, ... steps."""
    model = LogModel()
    while True:
        yield model
        model = next_model(model)
