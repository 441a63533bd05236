"""The updates of a feed for nodes of different releases."""

import pytest

from manager.dispatcher.core.overlay_feed import CurrentValues, Feed
from skep.api.types.overlay import OverlayService, canary_side_id


@pytest.mark.parametrize(("is_new", "counts"), [(True, (0, 2)), (False, (2, 0))])
def test_old_node_gets_a_changed_canary_side_and_its_service_whole(is_new, counts):
    feed, ids = Feed("net"), ("web", canary_side_id("web"))
    services = {id_: OverlayService(id=id_, names=(), targets={"t1": 1}) for id_ in ids}
    feed.commit(CurrentValues(services=services))
    feed.commit(CurrentValues(targets={id_: {"t2": 1} for id_ in ids}))

    update = feed.read(1, supports_canary_deltas=is_new)

    assert (len(update.services), len(update.targets)) == counts
