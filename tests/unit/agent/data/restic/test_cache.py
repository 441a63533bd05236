"""The limit on restic's cache, and the ids of its snapshots."""

import os

from agent.data.restic.cache import find_cached_snapshot, trim_cache


def test_cache_loses_its_oldest_entries_but_no_unfinished_file(tmp_path):
    for time_s, name in enumerate(("tmp-1", "a" * 64, "b" * 64, "c" * 64)):
        (tmp_path / name).write_bytes(bytes(100))
        os.utime(tmp_path / name, (time_s, time_s))

    trim_cache(tmp_path, 250)

    assert sorted(path.name[0] for path in tmp_path.iterdir()) == ["b", "c", "t"]


def test_short_id_is_completed_only_by_a_single_whole_snapshot(tmp_path):
    (folder := tmp_path / "repository/snapshots/ab").mkdir(parents=True)
    first, second = "ab" * 32, "ab" * 8 + "0" * 48
    for name in (first, f"{first}-tmp-1"):
        (folder / name).touch()

    assert find_cached_snapshot(tmp_path, first[:8]) == first
    assert find_cached_snapshot(tmp_path, "ab000000") == ""

    (folder / second).touch()
    assert find_cached_snapshot(tmp_path, first[:8]) == ""
