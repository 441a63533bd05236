"""A key rotation ends well although the peers' daemons die just before the node switches."""

import shutil

import pytest

from tests.integration.cluster.lan import read_cmdline
from tests.integration.cluster.wireguard_nodes import configure, start_nodes, wait_for_traffic

pytestmark = pytest.mark.skipif(shutil.which("wg") is None, reason="needs wg")


def has_shell(node):
    pids = node.internet.processes(node.number)
    return any(b"latest-handshakes" in read_cmdline(pid) for pid in pids)


def test_peers_whose_daemons_have_just_died_accept_the_next_key(tmp_path):
    with start_nodes(tmp_path) as nodes:
        public, cloud, office, home, _ = nodes
        _, key = office.call("prepare_next_key")
        configure(nodes)
        for peer in (public, cloud, home):
            wait_for_traffic(office, peer)
        for peer in (cloud, home):  # a direct peer, and a relayed one
            peer.kill()

        office.call("commit_next_key", key)

        for peer in (public, cloud, home):
            wait_for_traffic(office, peer)
        for peer in (cloud, home):
            peer.start()
        configure(nodes)
        assert not has_shell(public)
