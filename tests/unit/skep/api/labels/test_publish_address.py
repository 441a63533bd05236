"""The label that limits a service's ports to some addresses."""

from __future__ import annotations

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.publish_address import check_publish_address, get_subnets
from skep.api.labels.table.networks import PUBLISH_ADDRESS
from skep.api.types.cluster_networks import PortConfig

PORTS = [
    PortConfig(Protocol="tcp", PublishedPort=8080, TargetPort=80),
    PortConfig(Protocol="udp", PublishedPort=8080, TargetPort=80),
    PortConfig(Protocol="tcp", TargetPort=90),
]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("127.0.0.1", ["127.0.0.1/32"] * 3),
        ('"fd00::/8"', ["fd00::/8"] * 3),
        ("10.0.0.7/24:8080", ["10.0.0.0/24", "10.0.0.0/24", None]),
        ("[::1]:8080/udp, 127.0.0.1:90", [None, "::1/128", "127.0.0.1/32"]),
        ("10.0.0.1,0.0.0.0:90", ["10.0.0.1/32", "10.0.0.1/32", "0.0.0.0/0"]),
        ("::1,10.1.0.0/16,10.0.0.0/8", ["10.0.0.0/8 ::1/128"] * 3),
        ("127.0.0.1:9999", ["127.0.0.1/32"] * 3),
        ("localhost", [""] * 3),
    ],
)
def test_each_port_gets_its_subnets_and_doubt_opens_none(text: str, expected: list) -> None:
    results = [get_subnets({PUBLISH_ADDRESS.name: text}, port, PORTS) for port in PORTS]

    assert [None if nets is None else " ".join(map(str, nets)) for nets in results] == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        *(
            (text, "is not ADDRESS")
            for text in ("", "eth0", "127.0.0.1,", "127.0.0.1:0", "1.2.3.4:80/ftp", "fe80::1%lo")
        ),
        ("127.0.0.1:80", "does not publish the port 80:"),
        ("127.0.0.1:90/udp", "does not publish the port 90/udp"),
        ("::1," * 2000, "the limit is 4096"),
    ],
)
def test_invalid_label_is_refused(text: str, message: str) -> None:
    with pytest.raises(InvalidSpec, match=message):
        check_publish_address({PUBLISH_ADDRESS.name: text}, PORTS)
