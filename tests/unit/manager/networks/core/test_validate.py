"""Specs of networks that the managers refuse."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from manager.networks.core.validate import check_network_spec
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import NetworkSpec

PREFIX = "rpc error: code = InvalidArgument desc = "


def overlay(**options: str) -> dict[str, Any]:
    return {"Name": "net", "DriverConfiguration": {"Name": "overlay", "Options": options}}


def pool(**parts: str) -> dict[str, Any]:
    return {"Name": "net", "IPAMOptions": {"Configs": [{"Subnet": "10.0.0.0/24", **parts}]}}


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"Name": "a b"}, PREFIX + "name must be valid as a DNS name component"),
        (
            {"Name": "a", "Labels": {"com.docker.swarm.internal": ""}},
            "rpc error: code = PermissionDenied desc = label com.docker.swarm.internal is for "
            "predefined internal networks and cannot be applied by users",
        ),
        (
            {"Name": "a", "Labels": {"com.docker.swarm.predefined": "true"}},
            "rpc error: code = PermissionDenied desc = label com.docker.swarm.predefined is for "
            "internally created predefined networks and cannot be applied by users",
        ),
        (
            {"Name": "a", "DriverConfiguration": {"Name": "host"}},
            PREFIX + 'only one instance of "host" network is allowed',
        ),
        (
            {"Name": "a", "DriverConfiguration": {}},
            PREFIX + "driver name: if driver is specified name is required",
        ),
        (
            {"Name": "a", "DriverConfiguration": {"Name": "weave"}},
            PREFIX + "plugin weave not supported here: run `docker network create --scope swarm` "
            "on a manager with the plugin, and declare the network as external in a stack",
        ),
        (
            {"Name": "a", "Ingress": True, "Attachable": True},
            PREFIX + "ingress network cannot be attachable",
        ),
        *(
            (
                overlay(**{"com.docker.network.driver.overlay.vxlanid_list": text}),
                PREFIX + f"invalid VXLAN ids {text!r}: expected numbers from 1 to 16777215",
            )
            for text in ("0", "16777216", "5000,5000", "many", ",", "9" * 100)
        ),
        *(
            (
                overlay(**{"com.docker.network.driver.mtu": text}),
                PREFIX + f"invalid value {text!r} of the option com.docker.network.driver.mtu",
            )
            for text in ("67", "65536", "-1", "big")
        ),
        (pool(Subnet="x"), PREFIX + "ipam configuration: invalid subnet x"),
        (pool(Subnet=""), PREFIX + "ipam configuration: invalid subnet "),
        (pool(Range="1.2.3"), PREFIX + "ipam configuration: invalid range 1.2.3"),
        (
            pool(Range="10.0.1.0/25"),
            PREFIX + "ipam configuration: subnet 10.0.0.0/24 does not contain range 10.0.1.0/25",
        ),
        (pool(Gateway="x"), PREFIX + "ipam configuration: invalid gateway x"),
        (
            pool(Gateway="10.0.1.1"),
            PREFIX + "ipam configuration: subnet 10.0.0.0/24 does not contain gateway 10.0.1.1",
        ),
        *(
            (
                pool(Subnet=subnet),
                PREFIX + f"ipam configuration: no available addresses in {subnet}",
            )
            for subnet in (
                "127.0.0.0/24",
                "224.0.0.0/24",
                "10.0.0.0/31",
                "10.0.0.1/32",
                "fd00::/127",
            )
        ),
        *(
            (
                pool(Gateway=gateway),
                PREFIX + f"ipam configuration: gateway {gateway} stands for all of 10.0.0.0/24",
            )
            for gateway in ("10.0.0.0", "10.0.0.255")
        ),
    ],
)
def test_invalid_specs_are_rejected(body: dict[str, Any], message: str) -> None:
    with pytest.raises(SkepError) as refused:
        check_network_spec(msgspec.convert(body, NetworkSpec))

    assert message == refused.value.message


@pytest.mark.parametrize(
    "body",
    [
        pool(Range="10.0.0.128/25", Gateway="10.0.0.1"),
        {"Name": "n", "DriverConfiguration": {"Name": "overlay"}, "Ingress": True},
        pool(Subnet="fd00::/64", Gateway="fd00::1"),
    ],
)
def test_valid_specs_are_accepted(body: dict[str, Any]) -> None:
    check_network_spec(msgspec.convert(body, NetworkSpec))
