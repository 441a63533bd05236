"""Updates of a service without revisions, as release 0.1.0 created it."""

import pytest
from msgspec.structs import replace

from manager.state.queries.revisions import revisions_of
from manager.state.queries.rollouts import active_rollout
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.harness import images, rollout_spec


@pytest.mark.parametrize("strategy", ["rolling", "canary"])
@pytest.mark.parametrize(("image", "numbers"), [("old", [1]), ("new", [1, 2])])
async def test_first_update_records_the_old_spec(strategy, image, numbers):
    async with service_cluster() as cluster:
        ref = await cluster.create(rollout_spec("old", strategy=strategy))
        await cluster.settle(lambda: images(cluster, ref) == {"old": 4})
        [first] = revisions_of(cluster.store.view(), ref)
        await cluster.store.update(lambda tx: tx.revisions.remove(first.id))
        spec = rollout_spec(image, strategy=strategy)

        await cluster.change(ref, replace(spec, Labels={**spec.Labels, "team": "shop"}))

        view = cluster.store.view()
        assert cluster.service(ref).spec.Labels["team"] == "shop"
        assert [revision.number for revision in revisions_of(view, ref)] == numbers
        assert (active_rollout(view, ref) is not None) == ((strategy, image) == ("canary", "new"))
