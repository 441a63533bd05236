"""The content of a cluster's backup, and the backups that fail or are refused."""

import msgspec
import pytest

from manager.services.create import create_service
from manager.state.core.codec import FieldReader
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot
from manager.state.objects.backup import CLUSTER_STATE
from manager.swarm.backup_file import AesGcmBackupCodec
from skep.api.errors import InvalidArgument
from skep.api.labels.table.services import BUILT_FROM
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import BackUpImage, BackUpState
from skep.api.types.deploys.stack_builds import format_built_from
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.distribution.cluster_images import ImageReport, ReportedImage
from tests.stateful.specs import KINDS, with_container
from tests.unit.manager.data.cluster.world import APP, KEY


def run_image(shop, image):
    spec = msgspec.structs.replace(with_container(KINDS["plain"], Image=image), Name="web")
    shop.call(create_service(shop.env, spec))


def list_uploads(shop):
    uploads = ((node, s) for node, s in shop.restic.steps if isinstance(s, BackUpImage))
    return [
        (node_id, step.Image.Grant.Digest[-1], step.Image.Platform) for node_id, step in uploads
    ]


def test_state_is_a_backup_file_whose_key_no_node_gets(shop, tmp_path):
    run_image(shop, "nginx")

    operation = shop.back_up_cluster()

    (tmp_path / "state").write_bytes(shop.restic.staged)
    chunks = tuple(AesGcmBackupCodec().open(tmp_path / "state", KEY))
    state = View(decode_snapshot(chunks, FieldReader()))
    assert [service.spec.Name for service in state.services] == ["web"]
    assert KEY.encode() not in msgspec.json.encode([step for _, step in shop.restic.steps])
    assert (operation.phase, operation.cleanups) == (Phase.COMPLETED, [])
    assert shop.record(CLUSTER_STATE).last_good.snapshot_id == shop.restic.states[0].ID[:8]


def test_each_platform_of_an_image_is_uploaded_once(shop):
    run_image(shop, shop.add_image("a", "w2", platforms=("linux/amd64", "linux/arm64")))

    shop.back_up_cluster()
    shop.back_up_cluster()

    assert list_uploads(shop) == [("w2", "a", "linux/amd64"), ("w2", "a", "linux/arm64")]
    assert [len(state.Images) for state in shop.restic.states] == [2, 2]


def test_image_whose_upload_no_state_names_is_uploaded_again(shop):
    run_image(shop, shop.add_image("a", "w2"))
    shop.restic.errors[BackUpState] = "the disk is full"
    assert shop.back_up_cluster().phase is Phase.FAILED
    shop.restic.errors.clear()

    shop.back_up_cluster()

    assert len(list_uploads(shop)) == 2


def test_another_node_sends_an_image_that_the_first_cannot(shop):
    run_image(shop, shop.add_image("a", "w2", "w3"))
    shop.restic.refusing_ids = {"w2"}

    assert shop.back_up_cluster().phase is Phase.COMPLETED
    assert list_uploads(shop) == [("w3", "a", "linux/amd64")]


def test_backup_without_a_needed_image_fails_but_saves_the_state(shop):
    run_image(shop, shop.add_image("a", "w2"))
    shop.cut_off("w2", loses_power=True)
    shop.wait(60)

    operation = shop.back_up_cluster()

    record = shop.record(CLUSTER_STATE)
    assert (operation.phase, record.last_good) == (Phase.FAILED, None)
    assert "lacks an image: app@aaaaaaaaaaaa (it is only on" in record.failure.message
    assert [state.IsComplete for state in shop.restic.states] == [False]


def test_backup_fails_for_a_local_image_without_a_digest(shop):
    shop.add_image("a", "w2", is_recorded=False)
    run_image(shop, "app:a")

    operation = shop.back_up_cluster()

    assert "lacks an image: app:a of web, which has no digest" in operation.message
    assert "`docker service update --image app:a web`" in operation.message


def report_in_former_scope(shop, tag):
    """Report an image in the namespace of a scope that no stack is in; return its pinned name."""
    digest = f"sha256:{'a' * 64}"
    image = ReportedImage(Repository=APP, Tag=tag, Digest=digest, Namespace="blue")
    shop.tracker.inventory.apply("w2", ImageReport(SessionID="", Added=[image]))
    return f"app:a@{digest}"


def test_backup_fails_for_an_image_that_stayed_with_a_former_scope(shop):
    run_image(shop, report_in_former_scope(shop, "a"))

    operation = shop.back_up_cluster()

    assert operation.phase is Phase.FAILED
    assert "lacks an image: app@aaaaaaaaaaaa of web (no node has it" in operation.message
    assert [state.IsComplete for state in shop.restic.states] == [False]


def test_backup_fails_for_a_built_image_that_no_node_reports(shop):
    digest = f"sha256:{'a' * 64}"
    run_image(shop, f"app:a@{digest}")

    def mark_as_built(tx):
        service = tx.services.find(name="web")
        labels = {BUILT_FROM.name: format_built_from("b" * 16, digest)}
        spec = msgspec.structs.replace(service.spec, Labels=labels)
        tx.services.update(msgspec.structs.replace(service, spec=spec))

    shop.write(mark_as_built)

    assert "lacks an image: app@aaaaaaaaaaaa of web" in shop.back_up_cluster().message


def test_image_of_a_former_scope_is_not_needed_if_a_registry_has_it(shop):
    report_in_former_scope(shop, "")
    run_image(shop, report_in_former_scope(shop, "a"))

    assert shop.back_up_cluster().phase is Phase.COMPLETED


def test_rollback_image_that_stayed_with_a_former_scope_is_only_noted(shop):
    run_image(shop, report_in_former_scope(shop, "a"))

    def update(tx):
        service = tx.services.find(name="web")
        spec = with_container(service.spec, Image="nginx")
        tx.services.update(msgspec.structs.replace(service, spec=spec, previous_spec=service.spec))

    shop.write(update)
    operation = shop.back_up_cluster()

    assert operation.phase is Phase.COMPLETED
    assert operation.notes == [
        "a rollback's image is not in the backup: app@aaaaaaaaaaaa of web (no node has it in "
        "the service's present scope)"
    ]


def test_lost_image_that_no_service_runs_is_only_noted(shop):
    shop.add_image("a")

    operation = shop.back_up_cluster()

    assert operation.phase is Phase.COMPLETED
    assert operation.notes == [
        "a rollback's image is not in the backup: app@aaaaaaaaaaaa (no node has it any more)"
    ]


def test_backup_waits_until_the_state_knows_a_new_image(shop):
    run_image(shop, shop.add_image("a", "w2", is_recorded=False))
    status = shop.start_cluster_backup()
    shop.wait(20)
    assert shop.restic.states == []

    shop.add_image("a", "w2")

    assert shop.finish([status])[0].message.endswith("with 1 local image")


def test_new_leader_finishes_the_backup(shop):
    run_image(shop, shop.add_image("a", "w2"))
    status = shop.start_cluster_backup()
    while not list_uploads(shop):
        shop.wait(0.5)

    shop.replace_leader(1, from_snapshot=True)

    assert shop.finish([status])[0].phase is Phase.COMPLETED
    assert [len(state.Images) for state in shop.restic.states] == [1]


@pytest.mark.parametrize(
    ("name", "options", "problem"),
    [
        ("other", {"key": ""}, "has no SKEP_CLUSTER_KEY"),
        ("other", {"key": "a password"}, "has an invalid SKEP_CLUSTER_KEY"),
        ("shop_own", {"labels": {NAMESPACE_LABEL: "shop"}}, "the scope shop can read the secret"),
        ("shared", {}, "the scope shop can read the secret"),
    ],
)
def test_unfit_repository_is_refused(shop, name, options, problem):
    shop.add_keyed_repository(name, **options)

    with pytest.raises(InvalidArgument, match=problem):
        shop.start_cluster_backup(name)

    assert [*shop.view.volume_operations] == []


def test_backup_is_ordered_after_one_that_a_wrong_clock_has_postdated(shop):
    shop.back_up_cluster()
    first = shop.restic.cluster_snapshots.pop()
    origin = msgspec.structs.replace(first.Origin, Time="2200-01-01T00:00:00Z", WriterID="original")
    shop.restic.cluster_snapshots.append(msgspec.structs.replace(first, Origin=origin, Sequence=0))

    shop.back_up_cluster()
    shop.back_up_cluster()

    postdated, second, third = shop.restic.states
    assert postdated.order < second.order < third.order
