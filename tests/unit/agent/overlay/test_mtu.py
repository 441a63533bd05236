"""An overlay network's MTU against that of the node's interface."""

from ipaddress import ip_address

import pytest

from agent.host.core.addresses import Interface
from agent.overlay.mtu import diagnose_mtu
from engine.networks.record import NetworkRecord, OverlayRecord
from engine.overlay.core.addressing import TunnelAddressing


def overlay(address: str, mtu: int, options: dict[str, str]) -> NetworkRecord:
    tunnels = OverlayRecord(tunnels=[], address=address, port=4789)
    return NetworkRecord(
        id="n",
        name="shop",
        driver="overlay",
        created_ns=0,
        mtu=mtu,
        options={**options, "com.docker.network.driver.mtu": str(mtu)},
        overlay=tunnels,
    )


@pytest.mark.parametrize(
    ("address", "options", "limit"),
    [("10.0.0.1", {}, 1350), ("10.0.0.1", {"encrypted": ""}, 1316), ("fd00::1", {}, 1330)],
)
def test_mtu_above_the_limit_of_the_data_path_is_reported(address, options, limit):
    interfaces = [
        Interface("vpn0", (ip_address("10.9.0.1"),), mtu=1280),
        Interface("eth0", (ip_address(address),), mtu=1400),
    ]

    (problem,) = diagnose_mtu(
        [overlay(address, limit + 1, options)], interfaces, TunnelAddressing()
    )

    assert "eth0 (MTU 1400)" in problem
    assert problem.endswith(f"-o com.docker.network.driver.mtu={limit}")
    assert diagnose_mtu([overlay(address, limit, options)], interfaces, TunnelAddressing()) == []
