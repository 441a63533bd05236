"""The conditions under which a new node works."""

import pytest

from skep.api.types.networking.wireguard_status import WireGuardNodeStatus, WireGuardStatus
from skep.client.machines.setup.core.readiness import explain_wireguard
from tests.fakes.hosts import make_cluster, make_node


def make_status(number, **fields):
    defaults = {"IsReady": True, "HasReport": True}
    return WireGuardNodeStatus(NodeID=f"id{number}", Name=f"node{number}", **defaults | fields)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"HasReport": False}, "its WireGuard interface is not up"),
        ({"Error": "no wg"}, "WireGuard does not work: no wg"),
        ({"DirectPeerCount": 1}, "it does not know all its peers"),
        ({"DirectPeerCount": 1, "UnreachablePeers": ["id1"]}, "it does not reach node1 through"),
        ({"DirectPeerCount": 1, "RelayedPeers": {"id3": "id1"}}, ""),
        ({"DirectPeerCount": 1, "UnreachablePeers": ["id3"]}, ""),
    ],
)
def test_node_must_reach_all_peers_but_those_that_are_down_or_still_joining(fields, text):
    nodes = [make_status(1), make_status(2, **fields), make_status(3), make_status(4, IsDown=True)]
    cluster = make_cluster(make_node(3, availability="pause"), make_node(4))

    reason = explain_wireguard(WireGuardStatus(Nodes=nodes), "id2", cluster)

    assert (reason.startswith(text), bool(reason)) == (True, bool(text))
