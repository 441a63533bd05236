"""The leader's answers to nodes, with the real tracker and the real choice of kept copies."""

from manager.images.cleanup.core.leases import REMOVAL_S
from manager.images.cleanup.judge import ImageJudge
from skep.api.types.distribution.cluster_images import ImageQuery
from skep.api.types.distribution.image_cleanup import ImageNeed, NeedQuery, StoredImage, StoredName
from tests.unit.manager.images.world import REPOSITORY, create, digest, web

NODE_IDS = ("w1", "w2", "w3")
IMAGE = StoredImage(
    ID=digest(1),
    Digests=(digest(1),),
    Names=(StoredName(Repository=REPOSITORY, Tag="1", Digest=digest(1)),),
    IsAutomatic=True,
)


def ask(cluster, node_id, *removes):
    judge = ImageJudge(cluster.leader.store, cluster.clock, cluster.tracker)
    query = NeedQuery(Images=[IMAGE], Removes=frozenset(removes))
    (need,) = cluster.call(judge.list_needs(node_id, query))
    return need


def resolve(cluster):
    return cluster.call(cluster.tracker.resolve(ImageQuery(Reference="web:1", Namespaces=None)))


def test_only_the_copy_beyond_the_kept_ones_is_spare(cluster):
    for node_id in NODE_IDS:
        cluster.build(node_id, 1)
    create(cluster, web(count=0))
    cluster.wait(10)
    keeper_ids = cluster.list_keepers(1)

    needs = {node_id: ask(cluster, node_id) for node_id in NODE_IDS}

    assert len(keeper_ids) == 2
    assert needs == {
        node_id: ImageNeed.REQUIRED if node_id in keeper_ids else ImageNeed.SPARE
        for node_id in NODE_IDS
    }


def test_copy_that_a_client_has_just_found_is_leased(cluster):
    cluster.build("w1", 1)
    assert ask(cluster, "w1") == ImageNeed.NONE

    resolve(cluster)

    assert ask(cluster, "w1") == ImageNeed.LEASED


def test_lookup_waits_until_an_allowed_removal_can_no_longer_happen(cluster):
    cluster.build("w1", 1)
    ask(cluster, "w1", ImageNeed.NONE)
    released_s = cluster.clock.now_s()

    image = resolve(cluster)

    assert image.Digest == digest(1)
    assert cluster.clock.now_s() >= released_s + REMOVAL_S


def test_new_leader_lets_the_clients_of_the_old_one_write_their_specs(cluster):
    cluster.build("w1", 1)
    judge = ImageJudge(cluster.leader.store, cluster.clock, cluster.tracker)
    answer = cluster.clock.create_task(judge.list_needs("w1", NeedQuery(Images=[IMAGE])))
    cluster.wait(3)

    create(cluster, web(count=0))

    assert cluster.call(answer) == [ImageNeed.REQUIRED]
