"""Recognize a backup that has shrunk to a fraction, as that of a database that has started anew."""

from __future__ import annotations

from typing import Final

from manager.state.objects.backup import GoodBackup, VolumeBackup
from skep.api.progress import human_size

_SHRUNK_BELOW: Final = 0.25
_RECOVERED_FROM: Final = 0.75
_MIN_LOSS_BYTES: Final = 64 << 10


def find_last_full(record: VolumeBackup, new: GoodBackup) -> GoodBackup | None:
    """Return the backup against which a new one has shrunk; None if it has not."""
    full = record.last_full or record.last_good
    if full is None or full.is_dump != new.is_dump:  # the sizes of dumps and files differ anyway
        return record.last_full
    share = _RECOVERED_FROM if record.last_full else _SHRUNK_BELOW
    is_small = new.size_bytes < min(full.size_bytes * share, full.size_bytes - _MIN_LOSS_BYTES)
    return full if is_small else None


def describe_shrinkage(record: VolumeBackup) -> str:
    """Return the warning about a volume's shrunken backup; "" if it has not shrunk."""
    name, full, last = record.volume, record.last_full, record.last_good
    if full is None or last is None:
        return ""
    source = f"--snapshot {full.snapshot_id[:8]}"
    if full.repository != last.repository:
        source += f" --repository {full.repository}"
    return (
        f"the backup of {name} has shrunk from {human_size(full.size_bytes)} to "
        f"{human_size(last.size_bytes)}. If data was lost, run `skep volume restore {name} "
        f"{source} --replace`; if not, `skep volume backup {name} --accept-size`"
    )
