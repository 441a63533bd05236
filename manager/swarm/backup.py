"""`skep cluster backup`: stream an encrypted snapshot of the cluster's whole state."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime

from manager.routing.env import ManagerEnv
from manager.state.backup_codec import BackupHeader


async def back_up(env: ManagerEnv, existing_key: str = "") -> tuple[str, AsyncIterator[bytes]]:
    """Return the key and the content of a new backup. Does not block other requests.

    The backup contains everything committed before the call, including secrets and the CA key,
    encrypted with `existing_key` or a new key. The key is not stored.
    Errors:  NoLeader, BadBackupKey.
    """
    await env.leadership.read_barrier()
    view = env.store.view()
    chunks = filter(None, env.store.snapshot())
    header = BackupHeader(
        ClusterID=next((cluster.id for cluster in view.clusters), ""),
        Index=view.version,
        CreatedAt=datetime.now(UTC).isoformat(timespec="seconds"),
    )
    key, sealed = env.backups.seal(header, chunks, existing_key)
    return key, _iterate_in_thread(sealed)


async def _iterate_in_thread(chunks: Iterator[bytes]) -> AsyncIterator[bytes]:
    while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
        yield chunk
