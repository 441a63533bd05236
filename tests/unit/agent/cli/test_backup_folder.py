"""A directory of dated backups."""

from __future__ import annotations

from datetime import UTC, datetime

from agent.cli.backup_folder import name_at, surplus


def test_surplus_is_oldest_backups_and_ignores_other_files() -> None:
    names = [name_at(datetime(2026, 1, day, 3, 4, 5, tzinfo=UTC)) for day in (2, 1, 3)]

    assert "cluster-20260102T030405Z.bak" == names[0]
    assert [names[1]] == surplus([*names, "cluster-old.bak", "notes"], keep=2)
    assert [] == surplus(names, keep=3)
