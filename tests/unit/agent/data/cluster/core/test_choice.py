"""Which backup a restore takes."""

import pytest

from agent.data.cluster.core.choice import choose_backup, list_date_warnings
from agent.data.cluster.core.snapshots import build_state_spec, read_snapshots
from agent.data.restic.core.snapshots import ResticSnapshot, format_tags
from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.data.cluster_backups import BackupChoice, ClusterSnapshot, SnapshotOrigin
from skep.api.types.data.volume_steps import BackUpState
from skep.process.times import from_api_time


def snapshot(day, cluster="prod", **fields):
    origin = SnapshotOrigin(ClusterID=cluster, Time=f"2026-01-0{day}T00:00:00.5Z")
    return ClusterSnapshot(ID=str(day), Origin=origin, **fields)


def choose(snapshots, at="", **fields):
    chosen, warnings = choose_backup(snapshots, BackupChoice(AtNs=from_api_time(at), **fields))
    return chosen.ID, warnings


def test_newest_state_is_taken():
    assert choose([snapshot(2), snapshot(1), snapshot(3, IsState=False)]) == ("2", [])


def test_time_in_a_message_selects_that_backup():
    assert choose([snapshot(1), snapshot(2), snapshot(3)], "2026-01-02T00:00:00Z") == ("2", [])


def test_time_before_all_backups_names_the_oldest():
    with pytest.raises(NotFound, match="the oldest is from 2026-01-02T00:00:00Z"):
        choose([snapshot(2), snapshot(3)], "2026-01-01T00:00:00Z")


def test_repository_without_a_state_is_an_error():
    with pytest.raises(NotFound, match="has no backup of a cluster"):
        choose([snapshot(1, IsState=False)])


def test_incomplete_backup_is_taken_only_on_request():
    snapshots = [snapshot(1), snapshot(2, IsComplete=False)]

    chosen, [warning] = choose(snapshots)

    assert (chosen, "2026-01-02T00:00:00Z lacks images" in warning) == ("1", True)
    assert choose(snapshots, AllowMissingImages=True) == ("2", [])
    with pytest.raises(NotFound, match="--allow-missing-images"):
        choose(snapshots[1:])


@pytest.mark.parametrize("cluster", ["", "other"])
def test_several_clusters_need_a_choice(cluster):
    snapshots = [snapshot(1), snapshot(2, "staging")]

    with pytest.raises(InvalidArgument, match=r"--cluster: prod \(last backup .*\), staging"):
        choose(snapshots, ClusterID=cluster)
    assert choose(snapshots, ClusterID="pr") == ("1", [])


def test_partial_listing_serves_only_the_exact_time_of_a_backup():
    snapshots, time = [snapshot(1), snapshot(2)], "2026-01-02T00:00:00Z"
    for at in ("", "2026-01-05T00:00:00Z"):
        with pytest.raises(InvalidArgument, match=f"incomplete .* add --at {time}"):
            choose_backup(snapshots, BackupChoice(AtNs=from_api_time(at)), "damaged")

    assert choose_backup(snapshots, BackupChoice(AtNs=from_api_time(time)), "damaged")[0].ID == "2"


def test_backup_that_was_made_last_is_taken_whatever_its_date():
    postdated = snapshot(9)
    snapshots = [snapshot(1), snapshot(2, Sequence=postdated.order + 1), postdated]
    warning = (
        "a wrong clock has dated a backup: the one of 2026-01-02T00:00:00Z was made after the one "
        "of 2026-01-09T00:00:00Z, and --at selects either"
    )

    assert choose(snapshots) == ("2", [warning])
    assert choose(snapshots, "2026-01-09T00:00:00Z") == ("9", [warning])
    assert choose(snapshots, "2026-01-05T00:00:00Z") == ("2", [])
    with pytest.raises(InvalidArgument, match="add --at 2026-01-02T00:00:00Z"):
        choose_backup(snapshots, BackupChoice(), "damaged")


def test_postdated_backup_without_a_known_successor_gets_a_warning():
    now_ns = from_api_time("2026-01-05T00:00:00Z")

    assert list_date_warnings(snapshot(5), now_ns) == []
    assert list_date_warnings(snapshot(9), now_ns) == [
        "the backup of 2026-01-09T00:00:00Z is dated in the future, so one with an earlier date "
        "may be newer: `--at 1s` takes the newest that is dated in the past"
    ]


def test_postdated_backup_with_a_sequence_gets_no_advice_to_take_an_older_one():
    last = snapshot(9, Sequence=snapshot(9).order)

    assert list_date_warnings(last, from_api_time("2026-01-05T00:00:00Z")) == []


@pytest.mark.parametrize(("sequence", "expected"), [(2 * 10**18, 2 * 10**18), (0, 0), (-1, 0)])
def test_sequence_is_read_back_from_the_tags(sequence, expected):
    origin = snapshot(1).Origin
    fields = {"OperationID": "", "Repository": None, "SHA256": "", "Images": {}, "IsComplete": True}
    spec = build_state_spec(BackUpState(Origin=origin, Sequence=sequence, **fields))
    entry = ResticSnapshot(id="1", time=origin.Time, tags=format_tags(spec.tags).split(","))

    assert [state.Sequence for state in read_snapshots([entry])] == [expected]
