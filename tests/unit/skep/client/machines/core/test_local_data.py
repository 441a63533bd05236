"""Only data with a proof counts as copied."""

from skep.api.types.containers import MountPoint
from skep.api.types.data.volume_listing import CopyOutcome, ListedCopy, PrunedCopy
from skep.api.types.distribution.image_cleanup import ClusterImage, StoredImage, StoredName
from skep.api.types.volumes import Volume, VolumeUsage
from skep.client.machines.core.local_data import (
    assess_data,
    describe_live_task_volumes,
    select_moved_copies,
    select_spare_images,
)
from skep.client.machines.core.record import Departure
from tests.unit.skep.client.machines.core.samples import create_container, create_data

TASK = {"com.docker.swarm.task.id": "t1"}
UNNAMED = {"com.docker.volume.anonymous": ""}


def create_image(name, tag="1", **fields):
    names = (StoredName(Repository=f"docker.io/library/{name}", Tag=tag, Digest=name),)
    return StoredImage(ID=name, Digests=(name,), Names=names, **fields)


def test_all_is_unique_that_is_neither_proven_nor_stored_elsewhere():
    data = create_data(
        containers=[create_container("notes", "exited"), create_container("web.1", labels=TASK)],
        volumes=[
            *(Volume(Name=name) for name in ("rows.moved-1", "uploads")),
            Volume(Name="share", Options={"type": "nfs"}),
            Volume(Name="disk", Driver="plugin"),
        ],
        images=[create_image("own"), create_image("pulled", tag=""), create_image("copied")],
        has_audit_log=True,
        state_backups=["/copies/1"],
    )

    result = assess_data(
        data, Departure(copied_volumes=("rows.moved-1",), spare_images=("copied",))
    )

    assert result.unique == (
        *("the container notes", "the volume uploads", "the volume disk"),
        *("the image own:1", "the audit log", "the cluster state and secrets in /copies/1"),
    )
    assert result.spare_volumes == ("rows.moved-1", "share")


def test_data_that_no_daemon_has_listed_is_unique():
    assert assess_data(None, Departure()).unique


def test_only_the_verified_copy_of_a_move_is_proven():
    def copy(name, outcome=CopyOutcome.REMOVABLE, node_id="a"):
        listed = ListedCopy(Name=name, Node="", NodeID=node_id)
        return PrunedCopy(ID="", Volume="v", Copy=listed, Outcome=outcome)

    copies = [copy(f"v.{kind}-1") for kind in ("moved", "replaced", "lost", "unused")]
    copies += [copy("v.moved-2", CopyOutcome.SPARED), copy("v.moved-3", node_id="b")]

    assert select_moved_copies(copies, "a") == ["v.moved-1"]


def test_copy_on_another_leaving_node_is_no_proof():
    images = [create_image(name) for name in ("shared", "leaving", "unlisted")]
    images += [create_image(name, IsAutomatic=True) for name in ("old", "needed")]
    rows = [
        ClusterImage(Repository="", Digest="shared", Nodes=["a", "c"]),
        ClusterImage(Repository="", Digest="leaving", Nodes=["a", "b"]),
        ClusterImage(Repository="", Digest="old", Nodes=["a"]),
        ClusterImage(Repository="", Digest="needed", Nodes=["a"], Rollbacks=["web"]),
    ]

    assert select_spare_images(create_data(images=images), rows, {"a", "b"}) == ["shared", "old"]


def test_unnamed_volume_of_a_task_matters_unless_it_is_empty_or_scratch():
    targets = {"full": "/data", "empty": "/cache", "scratch": "/var/run"}
    mounts = [MountPoint(Name=name, Destination=target) for name, target in targets.items()]
    volumes = [Volume(Name=name, Labels=UNNAMED) for name in ("full", "scratch")]
    volumes.append(Volume(Name="empty", Labels=UNNAMED, UsageData=VolumeUsage(Size=0, RefCount=1)))
    data = create_data(
        containers=[create_container("db.1", "running", TASK, mounts)], volumes=volumes
    )

    assert describe_live_task_volumes(data) == ["/data of db.1"]
