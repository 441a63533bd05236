"""A process that writes a raft log step by step until it is killed.

It resumes at the end of the log, and prints each step's number once the step is acknowledged.
"""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

from manager.raft.core.messages import SnapshotMeta
from manager.raft.storage.interface import StoredSnapshot, WriteBatch
from manager.raft.storage.sqlite_storage import SqliteRaftStorage, create_log, has_log, open_log
from tests.consensus.log_model import LogModel, chunks, model_at, next_kind, next_model
from tests.fakes.cipher import OneKeyCipher


async def stage(log: SqliteRaftStorage, meta: SnapshotMeta) -> StoredSnapshot:
    """Write a snapshot's chunks."""
    handle = await log.stage_snapshot()
    for number, chunk in enumerate(chunks(meta)):
        await log.write_chunk(handle, number, chunk)
    return StoredSnapshot(meta=meta, chunk_count=len(chunks(meta)), handle=handle)


async def advance(
    log: SqliteRaftStorage, before: LogModel, model: LogModel, old_handle: int
) -> int:
    """Do one step; return the handle of the snapshot afterwards."""
    match next_kind(before):
        case "append":
            common = 0
            while before.entries[:common] == model.entries[:common] and common <= len(
                before.entries
            ):
                common += 1
            await log.write(WriteBatch(model.entries[common - 1 :], model.hard_state))
            return old_handle
        case "receive":
            snapshot = await stage(log, model.snapshot)
            await log.write(WriteBatch(hard_state=model.hard_state, snapshot=snapshot))
        case "reseal":
            await log.reseal()
            await log.write(WriteBatch(hard_state=model.hard_state))
            return old_handle
        case _:
            snapshot = await stage(log, model.snapshot)
            await log.save_snapshot(snapshot)
            await log.compact(model.start)
            await log.write(WriteBatch(hard_state=model.hard_state))
    if old_handle:
        await log.delete_chunks(old_handle)
    return snapshot.handle


async def main(path: Path, count: int) -> None:
    """Write until killed, or for a number of steps."""
    if not await has_log(path):
        await create_log(path, OneKeyCipher(), 1)
    log, stored = await open_log(path, OneKeyCipher())
    model, handle = model_at(stored.hard_state.vote), stored.snapshot.handle
    for _ in range(count):
        successor = next_model(model)
        handle = await advance(log, model, successor, handle)
        model = successor
        os.write(1, b"%d\n" % model.step)
    await log.close()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), int(sys.argv[2])))
