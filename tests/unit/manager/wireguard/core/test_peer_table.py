"""The leader's list of peers, and the updates that nodes merge."""

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from agent.wireguard.core.updates import merge_update
from manager.wireguard.core.peer_table import PeerTable, Settings
from skep.api.types.networking.wireguard import WireGuardPeer, WireGuardPhase
from skep.api.types.networking.wireguard_sync import WireGuardUpdate

SETTINGS = Settings(WireGuardPhase.ON, 51820, 4789)


def build_peers(keys):
    return {id_: WireGuardPeer(NodeID=id_, Address="a", PublicKey=key) for id_, key in keys.items()}


def read(table, since):
    return msgspec.msgpack.decode(table.encode_update(since), type=WireGuardUpdate)


@given(st.lists(st.tuples(st.dictionaries(*map(st.sampled_from, ("abcd", "xy"))), st.booleans())))
def test_node_that_skips_versions_gets_the_current_peers(steps):
    table, state = PeerTable(), None
    for keys, is_read in steps:
        table.update(SETTINGS, build_peers(keys))
        if is_read:
            state = merge_update(state, read(table, state.Version if state else 0))
            assert {peer.NodeID: peer.PublicKey for peer in state.Peers} == keys
            other_leader = PeerTable()
            other_leader.update(SETTINGS, build_peers(keys))
            assert state.Digest == other_leader.digest


def test_change_in_a_large_cluster_is_one_peer_and_is_encoded_once():
    table, keys = PeerTable(), {f"node{number}": "old" for number in range(1000)}
    table.update(SETTINGS, build_peers(keys))

    table.update(SETTINGS, build_peers(keys | {"node7": "new"}))

    assert [peer.NodeID for peer in read(table, 1).Peers] == ["node7"]
    assert table.encode_update(1) is table.encode_update(1)


def test_node_gets_all_peers_once_the_removals_since_its_version_are_forgotten():
    table = PeerTable()
    table.update(SETTINGS, build_peers({f"node{number}": "key" for number in range(1002)}))
    state = merge_update(None, read(table, 0))

    table.update(SETTINGS, build_peers({"node0": "key"}))

    assert read(table, 1).IsComplete
    assert [peer.NodeID for peer in merge_update(state, read(table, 1)).Peers] == ["node0"]
