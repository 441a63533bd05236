"""Only a snapshot with a receipt is complete, and only Skep's own snapshots are deleted."""

import pytest
from msgspec.structs import replace

from agent.data.restic.core import snapshots
from agent.data.restic.core.snapshots import ResticSnapshot
from skep.api.types.data.volume_steps import BackUpVolume, RepositoryAccess, Snapshot

STEP = BackUpVolume(
    OperationID="op",
    Repository=RepositoryAccess(Address="/backups", Password="x"),
    Volume="rows",
    Owner="shop,a=b",
    ClusterID="c1",
    WriterID="w1",
    Time="2026-01-01T00:00:00Z",
)
FOREIGN = ResticSnapshot(id="foreign", time=STEP.Time)


def write_backup(name, step=STEP):
    """Return a snapshot and its receipt, as restic lists them."""
    specs = {
        name: snapshots.build_backup_spec(step, name),
        f"{name}-receipt": snapshots.build_receipt_spec(step, name, 12, 3, 5),
    }
    return [
        ResticSnapshot(id=key, time=step.Time, tags=snapshots.format_tags(spec.tags).split(","))
        for key, spec in specs.items()
    ]


def test_snapshot_with_a_receipt_is_listed_with_its_sizes():
    found = [FOREIGN, *write_backup("a"), write_backup("b")[0], write_backup("c")[1]]

    assert snapshots.select_complete(found) == [
        Snapshot(
            ID="a",
            Time=STEP.Time,
            Volume="rows",
            Owner="shop,a=b",
            ClusterID="c1",
            WriterID="w1",
            SizeBytes=12,
            FileCount=3,
            EntryCount=5,
        )
    ]


@pytest.mark.parametrize(("sequence", "listed"), [(18 * 10**17, 18 * 10**17), (0, 0), (-1, 0)])
def test_snapshot_keeps_a_valid_sequence(sequence, listed):
    [snapshot] = snapshots.select_complete(write_backup("a", replace(STEP, Sequence=sequence)))

    assert snapshot.Sequence == listed


def test_snapshots_are_listed_by_time_in_utc():
    earlier = write_backup("b", replace(STEP, Time="2026-01-01T00:30:00+01:00"))

    listed = snapshots.select_complete([*write_backup("a"), *earlier])

    assert [snapshot.Time for snapshot in listed] == ["2025-12-31T23:30:00Z", STEP.Time]


@pytest.mark.parametrize("tag", ["skep.source=../etc", "skep.bytes=-1", "skep.files=" + "9" * 30])
def test_snapshot_with_an_invalid_tag_hides_no_other(tag):
    invalid = [replace(entry, tags=[tag, *entry.tags]) for entry in write_backup("b")]

    assert [found.ID for found in snapshots.select_complete([*invalid, *write_backup("a")])] == [
        "a"
    ]


def test_forgetting_takes_the_receipt_along_and_spares_foreign_snapshots():
    found = [FOREIGN, *write_backup("a"), *write_backup("b")]

    forgotten = snapshots.select_forgotten(found, ["a", "foreign", "gone", "b-receipt"])

    assert forgotten == ["a", "a-receipt"]


@pytest.mark.parametrize(("writer_id", "expected"), [("w1", ["b", "c-receipt"]), ("", [])])
def test_only_the_writers_unfinished_snapshots_are_deleted(writer_id, expected):
    others = [write_backup(name or "e", replace(STEP, WriterID=name))[0] for name in ("w2", "")]
    found = [FOREIGN, *write_backup("a"), write_backup("b")[0], write_backup("c")[1], *others]

    assert snapshots.select_unfinished(found, writer_id) == expected


@pytest.mark.parametrize(("dump", "architecture"), [("", "arm64"), ("pg_dumpall", "")])
def test_only_a_snapshot_of_files_has_an_architecture(dump, architecture):
    step = replace(STEP, Dump=dump, Architecture="arm64")

    [snapshot] = snapshots.select_complete(write_backup("a", step))

    assert snapshot.Architecture == architecture
