"""The choice of the nodes at fault for broken paths."""

from hypothesis import given
from hypothesis import strategies as st

from manager.health.core.graph import blame_nodes, build_links
from manager.state.replicated_store import ReplicatedStore
from tests.unit.manager.monitoring.overview.core.shop import report_broken

NUMBERS = st.integers(1, 8)


@given(st.sets(st.tuples(NUMBERS, NUMBERS).filter(lambda pair: pair[0] != pair[1]), min_size=1))
def test_some_nodes_always_remain_and_reach_each_other(pairs):
    links = build_links(report_broken(pairs), lambda _: True)

    remaining = links.keys() - blame_nodes(ReplicatedStore(lambda: 0).view(), links, 8).keys()

    assert remaining
    assert [node_id for node_id in remaining if links[node_id].keys() & remaining] == []


def test_node_that_accuses_all_others_is_blamed_itself():
    links = build_links(report_broken((1, number) for number in range(2, 9)), lambda _: True)

    assert [*blame_nodes(ReplicatedStore(lambda: 0).view(), links, 8)] == ["w1"]
