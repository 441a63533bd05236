"""Creating, updating and removing cluster volumes."""

import pytest

from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from manager.volumes.core.publications import list_assigned_volumes
from manager.volumes.operations import find_volume, to_api, update_volume
from skep.api.cluster_errors import InvalidSpec, StaleVersion
from skep.api.errors import Conflict, NoSuchVolume
from skep.api.types.cluster_volumes import CapacityRange, ClusterVolumeSpec, VolumeSecret
from skep.api.types.secrets import SecretSpec


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"name": ""}, "invalid volume name"),
        ({"name": "group:a"}, "invalid volume name"),
        ({"Group": "a b"}, "invalid group name"),
        ({"scope": "global"}, "expected one of single, multi"),
        ({"sharing": "some"}, "invalid sharing"),
        ({"Availability": "off"}, "invalid availability"),
        ({"AccessMode": None}, "needs the type"),
        ({"CapacityRange": CapacityRange(RequiredBytes=2, LimitBytes=1)}, "required bytes"),
        ({"CapacityRange": CapacityRange(LimitBytes=1 << 63)}, "required bytes"),
        ({"Secrets": [VolumeSecret(Key="k", Secret="missing")]}, "secret not found"),
        ({"Secrets": [VolumeSecret(Key="k:binary")]}, "KEY=SECRET"),
        ({"Secrets": [VolumeSecret(Key="k", Secret="binary")]}, "UTF-8"),
    ],
)
def test_invalid_volume_is_refused(cluster, fields, message):
    cluster.call(create_object(cluster.env, SECRET, SecretSpec(Name="binary", Data=b"\xff")))
    with pytest.raises(InvalidSpec, match=message):
        cluster.create_volume(**{"name": "data", **fields})
    assert [*cluster.view.volumes] == []


def test_older_managers_prevent_volumes():
    assert find_missing_feature(WriteRequest("/volumes/create"), 2).name == "cluster volumes"


def test_only_the_node_of_the_task_gets_the_secret(cluster):
    secret = cluster.call(create_object(cluster.env, SECRET, SecretSpec(Name="s", Data=b"value")))
    cluster.create_volume("data", Secrets=[VolumeSecret(Key="k", Secret=secret.ID)])
    cluster.deploy("db", "data")
    sent = {
        node: v.Secrets
        for node in cluster.agents
        for v in list_assigned_volumes(cluster.view, node)
    }
    assert sent == {cluster.list_tasks()[0].node_id: {"k": "value"}}


def test_prefix_of_an_id_finds_no_volume(cluster):
    cluster.create_volume("data")
    with pytest.raises(NoSuchVolume):
        cluster.remove_volume(find_volume(cluster.view, "data").id[:4])


def test_update_changes_only_the_availability_of_the_current_version(cluster):
    cluster.create_volume("data")
    version = find_volume(cluster.view, "data").meta.version_index
    with pytest.raises(InvalidSpec, match="not its Group"):
        cluster.update_volume("data", Group="other")
    cluster.update_volume("data", Availability="pause")
    with pytest.raises(StaleVersion):
        cluster.call(update_volume(cluster.env.store, "data", version, ClusterVolumeSpec()))


@pytest.mark.parametrize(("availability", "count"), [("pause", 1), ("drain", 0)])
def test_only_drain_stops_tasks(cluster, availability, count):
    cluster.create_volume("data")
    cluster.deploy("db", "data")
    cluster.update_volume("data", Availability=availability)
    cluster.wait(10)
    assert (len(cluster.list_tasks()), len(cluster.storage.attached["data"])) == (count, count)


@pytest.mark.parametrize("source", ["db-1", "group:pool", "db-{{.Task.Slot}}"])
def test_volume_of_a_service_without_tasks_is_not_removed(cluster, source):
    cluster.create_volume("db-1", Group="pool")
    cluster.deploy("db", source, replicas=0)
    with pytest.raises(Conflict, match="by the service db"):
        cluster.remove_volume("db-1")


def test_removal_waits_for_the_plugin_and_force_keeps_the_storage(cluster):
    cluster.create_volume("data")
    cluster.wait(1)
    cluster.storage.is_away = True
    cluster.remove_volume("data")
    status = to_api(find_volume(cluster.view, "data")).Status
    assert status == {"Errors": ["plugin disks is away"], "Removing": True}
    cluster.remove_volume("data", force=True)
    assert ([*cluster.view.volumes], [*cluster.storage.modes]) == ([], ["data"])


def test_removal_during_a_lost_creation_leaves_no_storage(cluster):
    cluster.create_volume("data")
    cluster.wait(0.01)
    cluster.replace_leader(1, from_snapshot=False)
    cluster.remove_volume("data")
    cluster.wait(100)
    assert ([*cluster.view.volumes], cluster.storage.modes) == ([], {})
