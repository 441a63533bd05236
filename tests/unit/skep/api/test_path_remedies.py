"""The remedy for a broken path names what the user can open or change."""

import pytest

from skep.api.path_remedies import describe_remedy
from skep.api.types.monitoring.node_health import BrokenPath, PathFault


def describe(fault, **fields):
    path = BrokenPath(
        node_id="n2", address="192.0.2.2", fault=fault, port=51820, is_wireguard=True, **fields
    )
    return describe_remedy(path)


@pytest.mark.parametrize("fault", PathFault)
def test_encrypted_network_inside_wireguard_needs_only_its_port(fault):
    remedy = describe(fault, is_encrypted=True)

    assert "UDP port 51820" in remedy
    assert "ESP" not in remedy


def test_size_of_lost_packets_includes_the_headers_of_wireguard():
    remedy = describe(PathFault.LOSES_LARGE_PACKETS, mtu_bytes=1340)

    assert remedy.startswith("packets above 1400 bytes ")
