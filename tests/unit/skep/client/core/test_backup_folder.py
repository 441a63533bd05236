"""A directory of dated backups."""

from __future__ import annotations

from datetime import UTC, datetime

from skep.client.core.backup_folder import format_backup_name, select_backups_to_prune


def test_surplus_is_oldest_backups_and_ignores_other_files() -> None:
    names = [format_backup_name(datetime(2026, 1, day, 3, 4, 5, tzinfo=UTC)) for day in (2, 1, 3)]

    assert names[0] == "cluster-20260102T030405Z.bak"
    assert [names[1]] == select_backups_to_prune([*names, "cluster-old.bak", "notes"], keep=2)
    assert select_backups_to_prune(names, keep=3) == []
