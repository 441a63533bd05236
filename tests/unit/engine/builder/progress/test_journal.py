"""The journal keeps a bounded part of what a build prints."""

from __future__ import annotations

from engine.builder.progress.events import VertexLog
from engine.builder.progress.journal import ProgressJournal

MEGABYTE = bytes(1 << 20)


def log(journal: ProgressJournal, step: str, *pieces: bytes) -> list[bytes]:
    """Add a step's output, and return what is kept of it."""
    for data in pieces:
        journal.add(VertexLog(step=step, stream=1, data=data, at_ns=0))
    return [
        each.data for each in journal.events if isinstance(each, VertexLog) and each.step == step
    ]


def test_a_step_is_clipped_once_and_others_go_on() -> None:
    journal = ProgressJournal()

    loud = log(journal, "loud", MEGABYTE, MEGABYTE, b"more")

    assert [MEGABYTE, b"\n[output clipped, log limit 2MiB reached]\n"] == loud
    assert [b"hello"] == log(journal, "quiet", b"hello")


def test_many_steps_reach_the_limit_of_the_build() -> None:
    journal = ProgressJournal()
    assert all([MEGABYTE] == log(journal, str(number), MEGABYTE) for number in range(128))

    last = log(journal, "last", b"one", b"two")

    assert [b"\n[output clipped, log limit 128MiB reached]\n"] == last
