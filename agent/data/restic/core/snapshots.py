"""Name and tag the snapshots of volumes, and tell the complete ones from the others.

restic also saves a snapshot if it could not read every file, or if its input ended early. Changing
a tag afterwards needs an exclusive lock, which another volume's backup would refuse. So a second,
tiny snapshot confirms a complete backup: its receipt. A random token in their tags pairs the two.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import quote, unquote

from msgspec import Struct
from msgspec.structs import replace

from skep.api.types.data.volume_steps import BackUpVolume, Snapshot
from skep.process.times import from_api_time, to_api_time

RECEIPT_FILE: Final = "receipt"
SEQUENCE_TAG: Final = "skep.sequence"

_VOLUME: Final = "skep.source"
_CLUSTER: Final = "skep.cluster"
_WRITER: Final = "skep.writer"
_OWNER: Final = "skep.owner"
_SCOPE: Final = "skep.scope"
_PREVIEW: Final = "skep.preview"
_CONTENT: Final = "skep.content"
_BACKUP: Final = "skep.run"
_RECEIPT: Final = "skep.receipt"
_BYTES: Final = "skep.bytes"
_FILES: Final = "skep.files"
_ENTRIES: Final = "skep.entries"
_SET: Final = "skep.set"
_MEMBERS: Final = "skep.members"
_ARCHITECTURE: Final = "skep.architecture"
_VOLUME_NAME: Final = re.compile(r"[a-zA-Z0-9][\w.-]{0,254}", re.ASCII)
_COUNT: Final = re.compile(r"[0-9]{1,18}")
_SEQUENCE: Final = re.compile(r"[0-9]{1,19}")


class SnapshotSpec(Struct, frozen=True, kw_only=True):
    """The metadata of a new snapshot. restic takes the last one of its host as the parent."""

    host: str
    time_ns: int
    tags: dict[str, str]


class ResticSnapshot(Struct, frozen=True, kw_only=True):
    """An entry of `restic snapshots --json`."""

    id: str
    time: str
    hostname: str = ""
    tags: list[str] | None = None

    def get_tag(self, name: str) -> str:
        """Return the value of the tag `NAME=VALUE`; "" if there is none."""
        tags = (tag.partition("=") for tag in self.tags or ())
        return next((unquote(value) for key, _, value in tags if key == name), "")

    @property
    def sequence(self) -> int:
        """The order of its backup, which no wrong clock changes; 0 without a valid tag."""
        text = self.get_tag(SEQUENCE_TAG)
        return int(text) if _SEQUENCE.fullmatch(text) else 0


def format_tags(tags: dict[str, str]) -> str:
    """Return the argument of `--tag`, which restic splits at commas."""
    return ",".join(f"{name}={quote(value, safe='')}" for name, value in tags.items() if value)


def build_volume_filter(volume: str) -> dict[str, str]:
    """Return the tags that select a volume's snapshots and receipts; none for all volumes."""
    return {_VOLUME: volume} if volume else {}


def build_backup_spec(step: BackUpVolume, token: str) -> SnapshotSpec:
    """Describe the snapshot of a volume's data. Nothing in it depends on the node."""
    content = "warm-up" if step.IsWarmUp else "dump" if step.Dump else "files"
    members = {_SET: step.SetID, _MEMBERS: " ".join(step.SetVolumes)}
    owners = {_OWNER: step.Owner, _SCOPE: step.ScopeID, _PREVIEW: step.PreviewID}
    data = {_CONTENT: content, _ARCHITECTURE: "" if step.Dump else step.Architecture}
    run = {_BACKUP: token, SEQUENCE_TAG: str(step.Sequence or "")}
    return _build_spec(step, members | owners | data | run)


def build_receipt_spec(
    step: BackUpVolume, token: str, size_bytes: int, files: int, entries: int
) -> SnapshotSpec:
    """Describe the receipt. It has the sizes, which restic 0.14 does not list."""
    counts = {_BYTES: str(size_bytes), _FILES: str(files), _ENTRIES: str(entries)}
    return _build_spec(step, {_OWNER: step.Owner, _RECEIPT: token, **counts})


def select_complete(snapshots: Sequence[ResticSnapshot]) -> list[Snapshot]:
    """Return the snapshots that have a receipt, oldest first."""
    receipts = {entry.get_tag(_RECEIPT): entry for entry in snapshots if entry.get_tag(_RECEIPT)}
    complete = []
    for entry in snapshots:
        if receipt := receipts.get(entry.get_tag(_BACKUP)):
            with suppress(ValueError):  # anybody with the password can write any tag
                complete.append((from_api_time(entry.time), _to_snapshot(entry, receipt)))
    complete.sort(key=lambda pair: (pair[0], pair[1].ID))
    return [replace(snapshot, Time=to_api_time(time_ns)) for time_ns, snapshot in complete]


def select_forgotten(snapshots: Sequence[ResticSnapshot], ids: Collection[str]) -> list[str]:
    """Return the volumes' snapshots among `ids`, and their receipts."""
    backups = {entry.id: token for entry in snapshots if (token := entry.get_tag(_BACKUP))}
    forgotten = [snapshot_id for snapshot_id in ids if snapshot_id in backups]
    tokens = {backups.pop(snapshot_id) for snapshot_id in set(forgotten)} - set(backups.values())
    return [*forgotten, *(entry.id for entry in snapshots if entry.get_tag(_RECEIPT) in tokens)]


def select_unfinished(snapshots: Sequence[ResticSnapshot], writer_id: str) -> list[str]:
    """Return a cluster's snapshots without a receipt, and its receipts without a snapshot.

    Another cluster may be about to write the receipt of its snapshot.
    """
    tokens = [(entry, entry.get_tag(_BACKUP), entry.get_tag(_RECEIPT)) for entry in snapshots]
    paired = {backup for _, backup, _ in tokens} & {receipt for _, _, receipt in tokens} | {""}
    return [
        entry.id
        for entry, backup, receipt in tokens
        if (backup or receipt) not in paired and writer_id and entry.get_tag(_WRITER) == writer_id
    ]


def _build_spec(step: BackUpVolume, tags: dict[str, str]) -> SnapshotSpec:
    return SnapshotSpec(
        host=f"{step.Volume}@{step.ClusterID}",
        time_ns=from_api_time(step.Time),
        tags={_VOLUME: step.Volume, _CLUSTER: step.ClusterID, _WRITER: step.WriterID, **tags},
    )


def _to_snapshot(entry: ResticSnapshot, receipt: ResticSnapshot) -> Snapshot:
    volume, size, files = entry.get_tag(_VOLUME), receipt.get_tag(_BYTES), receipt.get_tag(_FILES)
    entries = receipt.get_tag(_ENTRIES) or "0"  # a receipt is valid without this tag
    if not (_VOLUME_NAME.fullmatch(volume) and all(map(_COUNT.fullmatch, (size, files, entries)))):
        raise ValueError("invalid tags")
    members = entry.get_tag(_MEMBERS).split()
    if not all(map(_VOLUME_NAME.fullmatch, members)):
        raise ValueError("invalid members")
    return Snapshot(
        ID=entry.id,
        Time=entry.time,
        Volume=volume,
        Owner=entry.get_tag(_OWNER),
        ScopeID=entry.get_tag(_SCOPE),
        PreviewID=entry.get_tag(_PREVIEW),
        ClusterID=entry.get_tag(_CLUSTER),
        WriterID=entry.get_tag(_WRITER),
        IsDump=entry.get_tag(_CONTENT) == "dump",
        SizeBytes=int(size),
        FileCount=int(files),
        EntryCount=int(entries),
        SetID=entry.get_tag(_SET),
        SetVolumes=members,
        Architecture=entry.get_tag(_ARCHITECTURE),
        Sequence=entry.sequence,
    )
