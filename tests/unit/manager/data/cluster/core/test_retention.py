"""Which snapshots of the cluster expire."""

from manager.data.cluster.core.retention import list_expired_ids
from manager.state.objects.cluster import Downtime
from skep.api.labels.table.backups import Retention
from skep.api.types.data.cluster_backups import ClusterSnapshot, SnapshotOrigin
from skep.process.times import DAY_NS, from_api_time

NOW_NS = from_api_time("2026-01-05T00:00:00Z")


def snapshot(day, name, **fields):
    origin = SnapshotOrigin(ClusterID="c", Time=f"2026-01-0{day}T00:00:00Z")
    return ClusterSnapshot(ID=name, Origin=origin, **fields)


def test_image_expires_with_the_last_state_that_names_it():
    snapshots = [
        *(snapshot(1, name, IsState=False) for name in ("old", "shared", "orphan")),
        snapshot(1, "first", Images={"a": "old", "b": "shared"}),
        snapshot(2, "second", Images={"b": "shared"}),
    ]

    assert list_expired_ids(snapshots, Retention(last=1), "UTC", now_ns=NOW_NS) == [
        "first",
        "old",
        "orphan",
    ]


def test_incomplete_states_displace_no_complete_one():
    snapshots = [
        snapshot(1, "good"),
        snapshot(2, "lacking", IsComplete=False),
        snapshot(3, "newest", IsComplete=False),
    ]

    assert list_expired_ids(snapshots, Retention(last=1), "UTC", now_ns=NOW_NS) == ["lacking"]


def test_last_good_backup_stays_after_the_clock_was_set_back():
    snapshots = [snapshot(1, "last"), snapshot(2, "future")]

    assert list_expired_ids(snapshots, Retention(last=1), "UTC", "last", now_ns=NOW_NS) == []


def test_snapshot_from_the_future_displaces_no_other():
    snapshots = [snapshot(1, "old"), snapshot(2, "new"), snapshot(9, "future")]

    assert list_expired_ids(snapshots, Retention(last=1), "UTC", now_ns=NOW_NS) == ["old"]


def test_state_that_was_made_last_stays_after_the_date_of_a_postdated_one():
    postdated = snapshot(4, "postdated")
    snapshots = [
        snapshot(1, "old"),
        snapshot(2, "last", Sequence=postdated.order + 1),
        snapshot(3, "lacking", Sequence=postdated.order + 2, IsComplete=False),
        postdated,
    ]

    assert list_expired_ids(snapshots, Retention(last=1), "UTC", now_ns=NOW_NS) == ["old"]


def test_states_do_not_age_while_the_cluster_is_off():
    snapshots = [snapshot(1, "old"), snapshot(2, "before"), snapshot(5, "after")]
    off = Downtime(start_ns=NOW_NS - 3 * DAY_NS, end_ns=NOW_NS)
    retention = Retention(within_ns=DAY_NS // 2)

    assert list_expired_ids(snapshots, retention, "UTC", now_ns=NOW_NS, downtimes=[off]) == ["old"]
