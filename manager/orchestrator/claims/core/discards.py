"""Record that a user has deleted a volume's data, or has given it up."""

from __future__ import annotations

from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import VolumeBackup
from manager.state.queries.standby_copies import outdate_standby_copies
from manager.state.queries.volume_ids import find_backup_record


def record_discard(tx: Transaction, name: str, owner: str) -> None:
    """Keep a volume's backups and standby copies from counting for the next volume of its name."""
    outdate_standby_copies(tx, name, owner)
    record = find_backup_record(tx, name, owner)
    if record and record.last_good and tx.schema >= FIELDS[VolumeBackup]["is_discarded"]:
        tx.volume_backups.update(replace(record, is_discarded=True))
