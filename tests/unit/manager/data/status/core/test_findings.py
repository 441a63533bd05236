"""The findings, the advice and the metrics about backups."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.data.status.core.findings import check_data, list_advice
from manager.data.status.core.metrics import build_backup_gauges
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.state.objects.backup import (
    CLUSTER_STATE,
    BackupFailure,
    BackupRepository,
    GoodBackup,
    Upkeep,
    VolumeBackup,
    backup_record_id,
)
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.process.times import MINUTE_NS
from tests.stateful.cluster import Cluster
from tests.stateful.specs import KINDS

# The simulated clock starts at 22:13, so an hourly backup is due after 47 minutes.


def store_row(cluster, table, item):
    def change(tx):
        rows = getattr(tx, table)
        old = rows.get(item.id)
        rows.create(item) if old is None else rows.update(replace(item, meta=old.meta))

    cluster.call(cluster.leader.store.update(change))


def record_backup(
    cluster, volume="rows", *, schedule="0 * * * *", size=9, failures=0, error="no space"
):
    """Store a good backup of this moment, and failures after it."""
    failure = BackupFailure(time_ns=cluster.clock.now_ns(), message=error, count=failures)
    record = VolumeBackup(
        id=backup_record_id(volume),
        volume=volume,
        schedule=schedule,
        scheduled_ns=cluster.clock.now_ns(),
        last_good=GoodBackup(time_ns=cluster.clock.now_ns(), snapshot_id="s", size_bytes=size),
        failure=failure if failures else None,
    )
    store_row(cluster, "volume_backups", record)


@pytest.fixture
def cluster():
    with closing(Cluster()) as cluster:
        yield cluster


def list_findings(cluster, after_minutes=0):
    findings = check_data(cluster.view, cluster.clock.now_ns() + after_minutes * MINUTE_NS)
    return [(finding.Level, finding.Reason, finding.Command) for finding in findings]


@pytest.mark.parametrize(
    ("record", "after_minutes", "expected"),
    [
        ({}, 76, None),
        ({}, 78, ("error", "backup-late", "skep volume backup rows")),
        (
            {"volume": CLUSTER_STATE},
            78,
            ("error", "backup-late", "skep cluster backup --repository"),
        ),
        ({"failures": 1}, 0, ("warning", "backup-failed", "skep volume backup rows")),
        ({"failures": 3}, 0, ("error", "backup-failed", "skep volume backup rows")),
        ({"failures": 1}, 78, ("error", "backup-failed", "skep volume backup rows")),
        ({"size": 0}, 0, ("warning", "backup-empty", "skep volume backups rows")),
        (
            {"schedule": "", "failures": 3},
            0,
            ("warning", "backup-failed", "skep volume backup rows"),
        ),
        ({"schedule": "", "failures": 3, "size": 0}, 25 * 60, None),
    ],
)
def test_backup_has_at_most_one_finding(cluster, record, after_minutes, expected):
    record_backup(cluster, **record)

    assert list_findings(cluster, after_minutes) == ([expected] if expected else [])


def test_backup_that_began_in_time_may_run_until_the_next_is_due(cluster):
    record_backup(cluster)
    store_row(
        cluster, "volume_operations", VolumeOperation(id="b", kind=Kind.BACKUP, volumes=["rows"])
    )

    assert [len(list_findings(cluster, minutes)) for minutes in (106, 108)] == [0, 1]


def test_cancelled_check_is_no_failure_but_becomes_late(cluster):
    check = Upkeep(failure=BackupFailure(time_ns=1, message="it was cancelled", is_cancelled=True))
    record = BackupRepository(id="r", secret="s3", opened_ns=cluster.clock.now_ns(), check=check)
    store_row(cluster, "backup_repositories", record)

    assert list_findings(cluster) == []
    assert list_findings(cluster, 8 * 24 * 60) == [
        ("warning", "repository-check-late", "skep volume check s3")
    ]


def test_finding_does_not_quote_a_password(cluster):
    record_backup(cluster, failures=1, error="cannot open rest:https://ann:hunter2@host/")

    [finding] = check_data(cluster.view, cluster.clock.now_ns())

    assert finding.Message.endswith("cannot open rest:https://(hidden)@host/")


def test_move_is_stuck_only_while_it_holds_tasks(cluster):
    move = VolumeOperation(
        id="m", volumes=["rows"], claim_ids=["c"], stopped_ns=cluster.clock.now_ns()
    )
    moving = [("progress", "moving", "skep volume operations")]
    store_row(cluster, "volume_operations", move)
    assert list_findings(cluster, 60) == moving

    store_row(cluster, "volume_operations", replace(move, phase=Phase.FINISHING))

    assert list_findings(cluster, 1) == moving
    assert list_findings(cluster, 3) == [("error", "operation-stuck", "skep volume cancel m")]


def test_metrics_have_the_last_backup_the_failures_and_a_failed_check(cluster):
    record_backup(cluster, failures=2)
    check = Upkeep(failure=BackupFailure(time_ns=1, message="pack is damaged"))
    store_row(cluster, "backup_repositories", BackupRepository(id="r", secret="s3", check=check))

    gauges = {
        g.name: dict(g.values) for g in build_backup_gauges(cluster.view, cluster.clock.now_ns())
    }

    rows, repository = ("volume", "rows"), ("repository", "s3")
    assert gauges == {
        "skep_backup_last_success_timestamp_seconds": {
            rows: pytest.approx(cluster.clock.now_ns() / 1e9)
        },
        "skep_backup_last_size_bytes": {rows: 9},
        "skep_backup_failures": {rows: 2},
        "skep_backup_check_last_success_timestamp_seconds": {repository: 0},
        "skep_backup_check_failures": {repository: 1},
        "skep_backup_problem": {
            (*rows, "backup-failed", "warning"): 1,
            (*repository, "repository-check-failed", "error"): 1,
        },
    }


def create_database(cluster, level=CompatibilityLevel.V0_4, **labels):
    [swarm] = cluster.view.clusters
    store_row(cluster, "clusters", replace(swarm, compatibility_level=level))
    spec = KINDS["stateful"]
    cluster.call(create_service(cluster.env, replace(spec, Name="db", Labels=spec.Labels | labels)))
    cluster.wait(2)


def test_one_advice_names_all_volumes_with_a_home_and_no_backup(cluster):
    create_database(cluster)
    assert [advice.Names for advice in list_advice(cluster.view)] == [["data-1", "data-2"]]

    cluster.call(remove_service(cluster.env, "db"))
    assert list_advice(cluster.view) == []


def test_snapshot_without_a_schedule_does_not_end_the_advice(cluster):
    create_database(cluster)

    record_backup(cluster, "data-1", schedule="")

    assert [advice.Names for advice in list_advice(cluster.view)] == [["data-1", "data-2"]]


def test_schedule_off_says_that_a_volume_needs_no_backup(cluster):
    create_database(cluster, **{"skep.backup.schedule": "off"})

    assert list_advice(cluster.view) == []


def test_older_compatibility_level_gets_no_advice(cluster):
    create_database(cluster, CompatibilityLevel.V0_3)

    assert list_advice(cluster.view) == []
