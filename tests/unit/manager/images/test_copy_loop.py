"""Each needed local image is kept on two nodes, whatever happens to nodes and leaders."""

import pytest
from msgspec.structs import replace

from manager.nodes.operations import remove_node
from manager.services.remove import remove_service
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from skep.api.errors import Forbidden
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.distribution.cluster_images import ImageQuery, SourceQuery, get_retention_tag
from skep.process.time_slice import TimeSlice
from tests.unit.manager.images.keepers import AMD64, ARM64
from tests.unit.manager.images.world import create, digest, grant, on_node, update, web
from tests.unit.manager.inventory.world import change_node


def locate(cluster, node_id, number=1):
    query = SourceQuery(Grant=grant(number), Platform=AMD64)
    return cluster.call(cluster.tracker.locate(node_id, query))


def resolve(cluster, name, namespaces=None):
    image = cluster.call(cluster.tracker.resolve(ImageQuery(Reference=name, Namespaces=namespaces)))
    return image and image.Digest


@pytest.mark.parametrize("runner", ["w2", "w3"])
def test_second_copy_goes_to_a_node_that_runs_the_image(cluster, runner):
    cluster.build("w1", 1)

    create(cluster, on_node(web(), runner))

    assert cluster.list_keepers(1) == ["w1", runner]
    assert cluster.local_images[0].short_since_ns == 0


def test_nodes_that_have_the_image_are_preferred(cluster):
    cluster.build("w1", 1)
    cluster.build("w3", 1)

    create(cluster, on_node(web(), "w2"))

    assert cluster.list_keepers(1) == ["w1", "w3"]


def test_image_of_a_registry_is_not_kept(cluster):
    cluster.build("w1", 1)
    cluster.build("w2", 1, tag="")

    create(cluster, web())

    assert (cluster.list_keepers(1), cluster.local_images) == ([], [])


def test_image_whose_tag_has_moved_before_the_spec_was_stored_is_kept(cluster):
    cluster.build("w1", 1)
    cluster.build("w1", 2)

    create(cluster, on_node(web(1), "w2"))

    assert cluster.list_keepers(1) == ["w1", "w2"]


def test_way_back_is_kept_until_the_service_is_removed(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(1), "w2"))
    cluster.build("w1", 2)
    update(cluster, on_node(web(2), "w2"))
    assert cluster.list_keepers(1) == ["w1", "w2"]

    cluster.call(remove_service(cluster.env, "web"))
    cluster.wait(3)

    assert (cluster.list_keepers(1), cluster.list_keepers(2), cluster.local_images) == ([], [], [])
    assert cluster.list_tags("w1") == ["1", get_retention_tag(digest(1))]


def test_all_platforms_are_copied(cluster):
    cluster.build("w1", 1, platforms=(AMD64, ARM64))
    cluster.build("w2", 1, platforms=(AMD64,))

    create(cluster, web())

    assert cluster.keepers["w2"].get_platforms(digest(1)) == (AMD64, ARM64)


def test_lost_node_is_replaced(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))

    cluster.lose("w1")

    assert cluster.list_keepers(1) == ["w2", "w3"]


def test_copy_that_was_removed_by_force_is_restored(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))

    cluster.remove("w2", 1)
    cluster.wait(1)

    assert cluster.list_keepers(1) == ["w1", "w2"]


def test_failing_node_is_replaced(cluster):
    cluster.build("w1", 1)
    cluster.keepers["w2"].error = "no space left on device"

    create(cluster, on_node(web(), "w2"))

    assert (cluster.list_keepers(1), cluster.keepers["w2"].attempts) == (["w1", "w3"], 1)


def test_failing_nodes_are_retried_with_a_back_off(cluster):
    cluster.build("w1", 1)
    cluster.keepers["w2"].error = cluster.keepers["w3"].error = "no space left on device"
    create(cluster, web())

    cluster.wait(100)
    attempts, cluster.keepers["w3"].error = cluster.keepers["w3"].attempts, ""
    cluster.wait(100)

    assert (attempts, cluster.list_keepers(1)) == (4, ["w1", "w3"])


def test_builder_outside_the_scope_keeps_the_image_only_until_it_is_copied(cluster):
    scope = AccessScope(Name="shop", Nodes=["node.id != w1"])
    settings = AccessSettings(id=ACCESS_SETTINGS_ID, policy=AccessPolicy(Scopes=[scope]))
    cluster.call(cluster.leader.store.update(lambda tx: tx.access_settings.create(settings)))
    cluster.build("w1", 1)
    cluster.keepers["w3"].error = "no space left on device"
    create(cluster, replace(web(), Labels={NAMESPACE_LABEL: "shop"}))
    assert cluster.list_keepers(1) == ["w1", "w2"]

    cluster.keepers["w3"].error = ""
    cluster.wait(20)

    assert cluster.list_keepers(1) == ["w2", "w3"]


def test_only_keepers_and_tasks_may_locate_an_image(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))

    with pytest.raises(Forbidden):
        locate(cluster, "w3")


def test_reports_that_change_no_copy_cause_no_write(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))
    version = cluster.view.version

    cluster.build("w2", 7, tag="other")
    cluster.wait(5)

    assert cluster.view.version == version


def test_new_leader_changes_no_keeper(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))
    before = cluster.local_images

    cluster.replace_leader(1, from_snapshot=True)
    cluster.wait(10)

    assert (cluster.local_images, cluster.list_keepers(1)) == (before, ["w1", "w2"])


def test_new_leader_knows_an_image_whose_nodes_are_down(cluster):
    cluster.build("w1", 1)
    cluster.build("w2", 1)
    create(cluster, web())
    cluster.lose("w1", "w2")

    cluster.replace_leader(1, from_snapshot=False)
    cluster.wait(10)

    reply = locate(cluster, "w3")
    assert (reply.Peer, reply.IsLocal, reply.IsImageID) == (None, True, True)
    assert reply.Problem == "it is only on host-w1, host-w2, which are down"
    assert (resolve(cluster, "web:1"), resolve(cluster, "web:1", ["shop"])) == (digest(1), None)


def test_tag_of_a_removed_builder_still_means_its_image(cluster):
    cluster.build("w3", 1)
    cluster.build("w1", 2)
    create(cluster, web(2))
    cluster.lose("w1")

    cluster.call(remove_node(cluster.env, "w1", force=True))
    cluster.wait(1)

    assert "w1" not in cluster.tracker.inventory.node_ids
    assert resolve(cluster, "web:1") == digest(2)
    cluster.build("w3", 3)
    assert resolve(cluster, "web:1") == digest(3)


@pytest.mark.parametrize("count", [0, 1])
def test_tag_that_a_service_runs_from_a_registry_never_means_a_local_image(cluster, count):
    cluster.build("w1", 1)
    cluster.build("w1", 3, tag="3")

    create(cluster, web(2, count=count))

    assert (resolve(cluster, "web:1"), resolve(cluster, "web:3")) == (None, digest(3))
    assert resolve(cluster, f"web:1@{digest(1)}") == digest(1)


def test_drained_node_keeps_a_copy_that_no_other_node_can_take(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))

    change_node(cluster, "w3", Availability="drain")
    change_node(cluster, "w1", Availability="drain")
    cluster.wait(5)

    assert cluster.list_keepers(1) == ["w1", "w2"]


def test_orders_are_sent_if_a_time_slice_ends_with_the_last_image(cluster, monkeypatch):
    class ExpiredSlice(TimeSlice):
        def is_over(self):
            return True

    monkeypatch.setattr("manager.images.copy_loop.TimeSlice", ExpiredSlice)
    cluster.build("w1", 1)
    cluster.build("w2", 1)

    create(cluster, web())

    assert cluster.list_keepers(1) == ["w1", "w2"]
