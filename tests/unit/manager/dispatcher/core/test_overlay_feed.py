"""The updates of a feed for nodes of different releases."""

import pytest

from manager.dispatcher.core.overlay_feed import CurrentValues, Feed
from skep.api.types.networking.overlay import OverlayService, canary_side_id


@pytest.mark.parametrize(("is_new", "counts"), [(True, (0, 2)), (False, (2, 0))])
def test_old_node_gets_a_changed_canary_side_and_its_service_whole(is_new, counts):
    feed, ids = Feed("net"), ("web", canary_side_id("web"))
    services = {id_: OverlayService(id=id_, names=(), targets={"t1": 1}) for id_ in ids}
    feed.commit(CurrentValues(services=services))
    feed.commit(CurrentValues(targets={id_: {"t2": 1} for id_ in ids}))

    update = feed.read(1, supports_canary_deltas=is_new)

    assert (len(update.services), len(update.targets)) == counts


def test_old_node_does_not_get_the_deltas_that_a_new_node_has_read():
    feed = Feed("net")
    web = OverlayService(id="web", names=(), targets={"t1": 1})
    feed.commit(CurrentValues(services={"web": web}))
    feed.commit(CurrentValues(targets={"web": {"t2": 1}}))

    updates = [feed.read(1, supports_target_deltas=is_new) for is_new in (True, False)]

    assert [(len(u.services), len(u.targets)) for u in updates] == [(0, 1), (1, 0)]
