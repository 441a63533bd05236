"""Names and MAC addresses of links."""

from __future__ import annotations

import pytest

from engine.networks.core.link_names import host_link_name, mac_from_ipv4, parse_mac
from skep.api.errors import InvalidArgument


def test_host_link_name_is_deterministic_and_fits_ifnamsiz() -> None:
    name = host_link_name("a" * 64, "b" * 64)

    assert name == host_link_name("a" * 64, "b" * 64)
    assert name != host_link_name("a" * 64, "c" * 64)
    assert len(name) <= 15


def test_mac_is_derived_from_the_ipv4_address() -> None:
    """Docker's default is the same."""
    assert mac_from_ipv4("172.17.0.2") == "02:42:ac:11:00:02"


@pytest.mark.parametrize(
    "text", ["", "02:42", "02:42:ac:11:00:0g", "0242ac110002", "2:42:ac:11:0:2"]
)
def test_invalid_mac_is_rejected(text: str) -> None:
    with pytest.raises(InvalidArgument, match="invalid MAC address"):
        parse_mac(text)
