"""The choice of a source for each download."""

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st

from manager.images.core.sources import REGISTRY, DownloadGraph, PullKey

PULL = PullKey("docker.io/library/web", "sha256:1", "")


def assign(graph, node, *, holders=(), skipped=(), down=(), pull=PULL, blob="layer"):
    return graph.assign(
        node, pull, blob, holders=holders, skipped=skipped, can_serve=lambda id_: id_ not in down
    )


def test_downloads_form_a_chain_behind_the_first():
    graph = DownloadGraph()

    assert [assign(graph, node) for node in "abcd"] == [REGISTRY, "a", "b", "c"]


def test_holder_replaces_the_registry_and_uploads_once():
    graph = DownloadGraph()

    assert [assign(graph, node, holders=["h"]) for node in "abc"] == ["h", "a", "b"]


def test_layers_of_one_node_come_from_different_holders():
    graph = DownloadGraph()

    assert {assign(graph, "a", holders=["g", "h"], blob=blob) for blob in "12"} == {"g", "h"}


def test_thousand_nodes_form_a_tree_with_few_uploads_for_each_node():
    graph, depths, uploads = DownloadGraph(), {REGISTRY: 0}, Counter()

    for node in map(str, range(1000)):
        source = assign(graph, node)
        depths[node] = depths[source] + 1
        uploads[source] += 1

    assert uploads[REGISTRY] == 1
    assert max(uploads.values()) <= 3
    assert max(depths.values()) <= 120


def test_node_whose_source_failed_is_not_sent_to_its_own_followers():
    graph = DownloadGraph()
    for node in "abc":
        assign(graph, node)

    assert assign(graph, "b", skipped=["a"]) == REGISTRY


def test_new_node_avoids_a_download_that_has_failed_a_peer():
    graph = DownloadGraph()
    assign(graph, "a")
    assign(graph, "b")
    assign(graph, "b", skipped=["a"])

    assert assign(graph, "c") == "b"


def test_down_nodes_and_ended_pulls_are_no_sources():
    graph = DownloadGraph()
    assign(graph, "a")
    graph.end("a", PULL)

    assert assign(graph, "b", holders=["h"], down=["h"]) == REGISTRY


def test_pull_of_another_scope_is_no_source():
    graph = DownloadGraph()
    assign(graph, "a", pull=PULL._replace(namespace="shop"))

    assert assign(graph, "b", pull=PULL._replace(namespace="blog")) == REGISTRY


_NODES = st.sampled_from("abcde")


@given(st.lists(st.tuples(_NODES, st.sets(_NODES), st.booleans()), max_size=40))
def test_downloads_never_wait_for_each_other_in_a_cycle(steps):
    graph, sources = DownloadGraph(), {}
    for node, skipped, has_ended in steps:
        if has_ended:
            graph.end(node)
            sources.pop(node, None)
            continue
        sources[node] = assign(graph, node, skipped=skipped)
        chain = [node]
        while chain[-1] in sources:
            assert sources[chain[-1]] not in chain
            chain.append(sources[chain[-1]])
