"""Two scopes each have a volume named `pg`, and neither affects the other's."""

from contextlib import closing

import pytest

from manager.data.restores.restore import restore_volume
from manager.data.status.core.metrics import build_backup_gauges
from manager.data.status.core.problems import get_subject
from manager.inventory.reports import store_report
from manager.monitoring.alerts.core.tracker import compute_key
from manager.monitoring.alerts.core.webhooks import WebhookRouter
from manager.orchestrator.claims.core.consumers import is_on_shared_storage
from manager.orchestrator.claims.operations import resolve_claims
from manager.state.objects.claim import Claim
from manager.state.queries.volume_ids import find_backup_record
from skep.api.labels.table.notifications import ALERT_RECEIVER
from skep.api.types.data.node_volumes import InventoryReport, ReportedVolume
from skep.api.types.data.restores import VolumeRestoreRequest
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.overview import FindingLevel
from tests.unit.manager.access.admission.harness import labels, mount, refused, replicas
from tests.unit.manager.data.backups.world import S3, BackupShop, backup, volume
from tests.unit.manager.orchestrator.claims.world import app, list_running_nodes
from tests.unit.manager.stacks.harness import stack


@pytest.fixture
def shop():
    with closing(BackupShop()) as shop:
        yield shop


def add_volume(shop, owner, node_id, **fields):
    claim = Claim(id=node_id, owner=owner, node_id=node_id, source="pg", volumes=["pg"])
    shop.call(shop.env.store.update(lambda tx: tx.claims.create(claim)))
    report = InventoryReport(Volumes=[ReportedVolume(Name="pg", Owner=owner, **fields)])
    shop.call(store_report(shop.leader.store, node_id, report))


@pytest.fixture
def both(shop):
    for owner, node_id in (("blog", "w1"), ("shop", "w2")):
        add_volume(shop, owner, node_id)
        own = {NAMESPACE_LABEL: owner, ALERT_RECEIVER.address.name: f"https://{owner}.test/"}
        own |= backup(schedule="@daily")
        shop.create("root", f"{owner}_db", mount("volume", "pg"), replicas(0), labels(own))
        shop.wait(1)
    return shop


def test_each_volume_gets_its_scheduled_backup_and_its_metrics(both):
    both.skip_days(1)

    records = [find_backup_record(both.view, "pg", owner) for owner in ("blog", "shop")]
    owners = {s.ID: s.Owner for s in both.restic.by_address[S3].snapshots}
    assert [owners[record.last_good.snapshot_id] for record in records] == ["blog", "shop"]
    gauge = build_backup_gauges(both.view, 0)[0]
    assert [name for (_, name), _ in gauge.values] == ["pg", "shop/pg"]


def test_problem_goes_only_to_the_webhook_of_the_volumes_own_team(both):
    router = WebhookRouter(both.view)
    blogs, shops = (
        get_subject("pg", owner).report(FindingLevel.ERROR, "backup-failed", "", "")
        for owner in ("blog", "shop")
    )

    assert [router.webhooks[id_].service_id for id_ in router.route(shops)] == [
        both.find("shop_db").id
    ]
    assert compute_key(blogs) != compute_key(shops)


def test_each_team_finds_its_own_home_by_the_volumes_name(both):
    homes = [resolve_claims(both.view, "pg", both.env_of(user).rights) for user in ("bob", "alice")]

    assert [claim.node_id for [claim] in homes] == ["w1", "w2"]


def test_namesake_on_shared_storage_does_not_make_a_volume_shared(shop):
    add_volume(shop, "blog", "w1", Storage="shared")

    assert [is_on_shared_storage(shop.view, "pg", s) for s in ("blog", "shop")] == [True, False]


@pytest.mark.parametrize("free", ["w1", "w2", "w3"])
def test_tasks_avoid_the_nodes_with_a_namesake(shop, free):
    for node_id in {"w1", "w2", "w3"} - {free}:
        add_volume(shop, "blog", node_id)

    shop.deploy(stack(app("db", volume("pg"))))

    assert list_running_nodes(shop, "db") == [free]


def test_deploy_backs_up_the_younger_volume(shop):
    add_volume(shop, "blog", "w1")

    for image in ("v1", "v2"):
        shop.deploy(stack(app("db", volume("pg", on_deploy="true"), image=image)))

    assert [snapshot.Owner for snapshot in shop.restic.by_address[S3].snapshots] == ["shop"]


def restore_beside_guest(shop, *, is_read_only):
    shop.deploy(stack(app("db", volume("archive"))))
    shop.back_up("archive")
    shop.create("bob", "blog_web", mount("volume", "archive", ReadOnly=is_read_only))
    shop.wait(5)
    request = VolumeRestoreRequest(Volume="archive", Replace=True, DryRun=True)
    return shop.call(restore_volume(shop.env_of("alice"), shop.leader.tunnels.open, request))


def test_team_restores_its_volume_while_another_scope_reads_it(shop):
    assert restore_beside_guest(shop, is_read_only=True).Volumes[0].Name == "archive"


def test_restore_that_would_stop_another_scopes_writer_is_refused_with_the_reason(shop):
    with refused("a service outside the scope, which mounts the data"):
        restore_beside_guest(shop, is_read_only=False)
