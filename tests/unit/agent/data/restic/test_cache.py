"""The limit on restic's cache."""

import os

from agent.data.restic.cache import trim_cache


def test_cache_loses_its_oldest_entries_but_no_unfinished_file(tmp_path):
    for time_s, name in enumerate(("tmp-1", "a" * 64, "b" * 64, "c" * 64)):
        (tmp_path / name).write_bytes(bytes(100))
        os.utime(tmp_path / name, (time_s, time_s))

    trim_cache(tmp_path, 250)

    assert sorted(path.name[0] for path in tmp_path.iterdir()) == ["b", "c", "t"]
