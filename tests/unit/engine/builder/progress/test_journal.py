"""The journal limits how much build output it keeps, and yields it in batches."""

from __future__ import annotations

import asyncio

from engine.builder.progress.events import VertexLog
from engine.builder.progress.journal import ProgressJournal

MEGABYTE = bytes(1 << 20)


def log(journal: ProgressJournal, step: str, *chunks: bytes) -> list[bytes]:
    """Add a step's output, and return the part that the journal kept."""
    for data in chunks:
        journal.add(VertexLog(step=step, stream=1, data=data, at_ns=0))
    return [
        event.data
        for event in journal.events
        if isinstance(event, VertexLog) and event.step == step
    ]


def test_step_log_is_clipped_once_without_affecting_other_steps() -> None:
    journal = ProgressJournal()

    loud = log(journal, "loud", MEGABYTE, MEGABYTE, b"more")

    assert loud == [MEGABYTE, b"\n[output clipped, log limit 2MiB reached]\n"]
    assert log(journal, "quiet", b"hello") == [b"hello"]


async def test_events_within_the_interval_form_one_batch_that_closing_releases() -> None:
    journal = ProgressJournal()
    batches = journal.follow(interval_s=3600)
    log(journal, "step", b"first")
    assert len(await anext(batches)) == 1

    second_batch = asyncio.ensure_future(anext(batches))
    for data in (b"second", b"third"):
        await asyncio.sleep(0)
        log(journal, "step", data)
    journal.close()

    assert len(await second_batch) == 2


def test_logs_are_clipped_at_the_build_limit() -> None:
    journal = ProgressJournal()
    assert all(log(journal, str(number), MEGABYTE) == [MEGABYTE] for number in range(128))

    last = log(journal, "last", b"one", b"two")

    assert last == [b"\n[output clipped, log limit 128MiB reached]\n"]
