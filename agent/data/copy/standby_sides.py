"""The two sides of a standby copy: a pass writes to one, while the other stays complete.

A side has a volume for each copied volume. A receipt beside the volume's files names the pass that
has filled it. Receipts are deleted before a pass writes, and written once all its data is on disk.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from agent.data.env import DataEnv
from skep.api.types.data.volume_steps import StandbyPass, build_standby_name
from skep.process.atomic_files import fsync_paths, replace_file
from skep.process.tasks import finish_in_thread

_RECEIPT_FILE: Final = "standby.json"


async def read_passes(env: DataEnv, copy_id: str, indexes: Sequence[int]) -> list[StandbyPass]:
    """Return the passes of the sides on which these volumes are complete, newest first."""
    passes = []
    for side in (0, 1):
        names = [build_standby_name(copy_id, side, index) for index in indexes]
        records = map(env.volumes.store.find, names)
        if all(record is not None and record.staging_for == copy_id for record in records):
            receipts = {await finish_in_thread(_read, _get_path(env, name)) for name in names}
            if len(receipts) == 1 and (receipt := receipts.pop()):
                passes.append(receipt)
    return sorted(passes, key=lambda receipt: -receipt.Number)


async def delete_receipts(env: DataEnv, names: Iterable[str]) -> None:
    """Mark a side as incomplete, durably. Errors: OSError."""
    for path in (_get_path(env, name) for name in names):
        await finish_in_thread(path.unlink, missing_ok=True)
        await finish_in_thread(fsync_paths, path.parent)


async def write_receipts(env: DataEnv, names: Iterable[str], receipt: StandbyPass) -> None:
    """Mark a side as complete, durably. Errors: OSError."""
    for name in names:
        await finish_in_thread(replace_file, _get_path(env, name), msgspec.json.encode(receipt))


def _get_path(env: DataEnv, name: str) -> Path:
    return env.volumes.disk.mountpoint(name).parent / _RECEIPT_FILE


def _read(path: Path) -> StandbyPass | None:
    try:
        return msgspec.json.decode(path.read_bytes(), type=StandbyPass)
    except (FileNotFoundError, msgspec.DecodeError, UnicodeError):
        return None
