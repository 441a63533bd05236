"""The images that services, their revisions and their stacks' history need."""

from msgspec.structs import replace

from manager.images.core.needed import ImageUse, NeededImages, list_source_ids, list_uses
from manager.services.remove import remove_service
from manager.state.objects.stack import SavedService, StackRevision, StackSnapshot
from manager.state.queries.revisions import MAX_REVISIONS
from skep.api.types.cluster.assignments import Confinement
from tests.unit.manager.images.world import create, grant, pin, update, web


def list_needed_images(view):
    return {use.grant for source_id in list_source_ids(view) for use in list_uses(view, source_id)}


def test_spec_and_earlier_revisions_are_needed(cluster):
    create(cluster, web(1))
    update(cluster, web(2))
    update(cluster, web(3))

    assert list_uses(cluster.view, cluster.services[0].id) == {
        ImageUse(grant(1), "web"),
        ImageUse(grant(2), "web"),
        ImageUse(grant(3), "web", is_current=True),
    }


def test_image_without_a_digest_is_not_listed(cluster):
    create(cluster, web(image="web:1"))

    assert list_needed_images(cluster.view) == set()


def test_pruned_revision_is_not_needed(cluster):
    for number in range(MAX_REVISIONS + 1):
        (update if number else create)(cluster, web(number))

    assert list_needed_images(cluster.view) == {grant(n + 1) for n in range(MAX_REVISIONS)}


def test_history_of_a_stack_is_needed_without_its_service(cluster):
    revision = StackRevision(
        id="shop.1",
        stack="shop",
        snapshot=StackSnapshot(services={"web": SavedService(web(2))}),
        baseline=StackSnapshot(services={"web": SavedService(web(1))}),
        confinement=Confinement.STACK,
    )

    def list_after_storing(tx):
        tx.stack_revisions.create(revision)
        return list_needed_images(tx)

    assert cluster.call(cluster.leader.store.dry_run(list_after_storing)) == {
        replace(grant(number), Owner="shop", Confinement=Confinement.STACK) for number in (1, 2)
    }


def test_index_keeps_an_image_until_its_last_service_is_removed(cluster):
    create(cluster, web(1))
    create(cluster, web(1, name="other"))
    needed, ids = NeededImages(), [service.id for service in cluster.services]
    for service_id in ids:
        needed.update(cluster.view, service_id)
    remaining = []

    for service_id in ids:
        cluster.call(remove_service(cluster.env, service_id))
        needed.update(cluster.view, service_id)
        remaining.append([*needed.digests])

    assert remaining == [[pin(1).partition("@")[2]], []]
