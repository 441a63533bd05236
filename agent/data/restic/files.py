"""Save a volume's files, and read again all that may have changed since the last snapshot.

restic cannot be told to read chosen files again. So if the parent has unsettled files (see
`safeguards/mapped_files.py`), a first run writes a new parent that lacks them.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from agent.data.env import DataEnv
from agent.data.restic.client import BackupSummary, Restic
from agent.data.restic.core.parents import Basis, Parent, build_find_command, choose_basis
from agent.data.restic.core.snapshots import SnapshotSpec, build_backup_spec
from agent.data.restic.output import Report
from agent.data.safeguards.mapped_files import settle_files
from agent.data.sandbox.process import run_in_sandbox
from skep.api.types.data.volume_steps import BackUpVolume
from skep.process.tasks import finish_in_thread, run_both

_MAX_LISTING_BYTES: Final = 16 << 20


class FileBackup:
    """Writes the snapshots of a step's files. Call `prepare` before each `save`."""

    def __init__(self, env: DataEnv, restic: Restic, step: BackUpVolume) -> None:
        self._env = env
        self._restic = restic
        self._step = step
        self._record = env.data_root / "restic/parents" / step.source
        self._key = sha256(step.Repository.Address.encode()).hexdigest()[:16]
        self._settled_before_s = 0
        self._basis = Basis()

    async def prepare(self) -> None:
        """Sync the volume, and choose the parent. This does not need the repository."""
        path = self._env.build_mount(self._step.source).path
        self._settled_before_s, self._basis = await run_both(
            settle_files(path, is_live=not self._step.IsStopped), self._find_basis()
        )

    async def save(self, spec: SnapshotSpec, report: Report) -> BackupSummary:
        """Write a snapshot, which is the next one's parent even if it lacks files."""
        mount, (parent_id, unsettled) = self._env.build_mount(self._step.source), self._basis
        if unsettled:
            warm_up = build_backup_spec(replace(self._step, IsWarmUp=True), secrets.token_hex(8))
            first = await self._restic.back_up_changes(mount, warm_up, parent_id, unsettled, report)
            parent_id = first.snapshot_id
        summary = await self._restic.back_up_changes(mount, spec, parent_id, report=report)
        size_bytes = summary.total_bytes_processed
        parent = Parent(summary.snapshot_id, size_bytes, self._settled_before_s, time.time_ns())
        volumes = {record.name for record in self._env.volumes.store.list_local()}
        with suppress(OSError):  # an older parent, or none, only makes the next backup slower
            await finish_in_thread(self._write_parent, parent, volumes)
        return summary

    async def _find_basis(self) -> Basis:
        parent = (await asyncio.to_thread(_read_parents, self._record)).get(self._key)
        if parent is None or not parent.settled_before_s or parent.ended_ns > time.time_ns():
            return Basis()  # the files' times prove nothing, as after the clock was set back
        mount = self._env.build_mount(self._step.source)
        command = ["sh", "-c", 'exec "$@" 2>/dev/null', "sh", *build_find_command(parent)]
        async with run_in_sandbox(command, mount) as process:
            assert process.stdout is not None
            listing = bytearray()
            while chunk := await process.stdout.read(_MAX_LISTING_BYTES):
                listing += chunk
                if len(listing) > _MAX_LISTING_BYTES:
                    return Basis()
            if await process.wait():
                return Basis()
        return await asyncio.to_thread(choose_basis, parent, bytes(listing))

    def _write_parent(self, parent: Parent, volumes: set[str]) -> None:
        self._record.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        parents = _read_parents(self._record) | {self._key: parent}
        self._record.write_bytes(msgspec.json.encode(parents))
        for path in self._record.parent.iterdir():
            if path.name not in volumes:
                path.unlink()


def _read_parents(path: Path) -> dict[str, Parent]:
    """Return a volume's last snapshot in each repository; nothing if the file is lost or torn."""
    with suppress(OSError, ValueError, msgspec.MsgspecError):
        return msgspec.json.decode(path.read_bytes(), type=dict[str, Parent])
    return {}
