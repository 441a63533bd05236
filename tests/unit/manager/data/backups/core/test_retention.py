"""Which snapshots expire."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from manager.data.backups.core.retention import select_expired
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.backups import BACKUP_KEEP, Retention
from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import DAY_NS, HOUR_NS, to_api_time


def snapshot(time, size_bytes=1):
    return Snapshot(ID=time, Time=f"{time}:00:00Z", Volume="pg", SizeBytes=size_bytes)


def list_kept(snapshots, rules, zone="UTC"):
    expired = select_expired(snapshots, BACKUP_KEEP.parse_text(rules), zone)
    return [s.ID for s in snapshots if s not in expired]


def test_empty_snapshot_does_not_displace_empty_files_nor_they_content():
    content, empty = snapshot("2026-01-01T01"), snapshot("2026-01-01T03", 0)
    markers = Snapshot(ID="markers", Time="2026-01-01T02:00:00Z", Volume="pg", FileCount=2)

    assert list_kept([content, markers, empty], "1") == [content.ID, markers.ID, empty.ID]


TIMES = [
    "2025-12-31T12", "2026-01-31T12", "2026-02-01T12", "2026-02-07T01", "2026-02-07T23",
    "2026-02-09T03", "2026-02-09T04",
]  # fmt: skip


@pytest.mark.parametrize(
    ("rules", "kept"),
    [
        ("2", [5, 6]),
        ("2d", [4, 5, 6]),
        ("hourly=3", [4, 5, 6]),
        ("daily=3", [2, 4, 6]),
        ("weekly=3", [2, 4, 6]),
        ("monthly=2", [1, 6]),
        ("yearly=5", [0, 6]),
        ("Last = 2, monthly=3", [0, 1, 5, 6]),
        ("all", range(7)),
    ],
)
def test_rules_keep_the_newest_snapshot_of_each_period(rules, kept):
    assert list_kept([*map(snapshot, TIMES)], rules) == [TIMES[index] for index in kept]


def test_days_are_those_of_the_time_zone():
    kept = list_kept([*map(snapshot, TIMES)], "daily=3", "Europe/Berlin")

    assert kept == [TIMES[3], TIMES[4], TIMES[6]]


@pytest.mark.parametrize("rules", ["0", "daily", "daily=1,daily=2", "dayly=7", "6m", "7,", "-1"])
def test_invalid_rules_are_refused(rules):
    with pytest.raises(InvalidSpec):
        BACKUP_KEEP.parse_text(rules)


counts = st.integers(0, 3)
retentions = st.builds(
    Retention, last=counts, daily=counts, weekly=counts, within_ns=st.sampled_from([0, DAY_NS])
)
histories = st.dictionaries(st.integers(1, 1000), st.integers(0, 1), max_size=30).map(
    lambda sizes: [
        Snapshot(ID=str(hour), Time=to_api_time(hour * HOUR_NS), Volume="pg", SizeBytes=size)
        for hour, size in sorted(sizes.items())
    ]
)


@given(histories, retentions)
def test_newest_data_stays_and_empty_snapshots_displace_none(snapshots, retention):
    with_data = [s for s in snapshots if s.SizeBytes]

    expired = select_expired(snapshots, retention, "UTC")

    assert not any(s in expired for s in with_data[-1:])
    assert [s for s in expired if s.SizeBytes] == select_expired(with_data, retention, "UTC")
    assert select_expired([s for s in snapshots if s not in expired], retention, "UTC") == []
