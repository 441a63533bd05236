"""The ports and addresses of `skep port-forward`."""

from __future__ import annotations

import argparse
from contextlib import ExitStack

import pytest

from skep.api.errors import SkepError
from skep.client.forwarding.relay import PortPair, listen, parse_port_pair


@pytest.mark.parametrize(
    ("text", "pair"),
    [("80", (80, 80)), ("8080:80", (8080, 80)), (":80", (0, 80)), ("0:80", (0, 80))],
)
def test_port_pair_is_parsed(text: str, pair: tuple[int, int]) -> None:
    assert parse_port_pair(text) == PortPair(*pair)


@pytest.mark.parametrize(
    "text", ["", "0", "80:", "80:0", "65536:80", "65536", "http", "53/udp", "1:2:3"]
)
def test_invalid_port_pair_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError):
        parse_port_pair(text)


def test_free_port_is_the_same_on_all_addresses() -> None:
    with ExitStack() as stack:
        first, second = listen(stack, ["127.0.0.77", "127.0.0.78"], 0)

        assert first.getsockname()[1] == second.getsockname()[1]


def test_port_in_use_is_refused() -> None:
    with ExitStack() as stack:
        port = listen(stack, ["127.0.0.1"], 0)[0].getsockname()[1]

        with pytest.raises(SkepError, match=f"cannot listen on port {port} of 127.0.0.1: Address"):
            listen(stack, ["localhost"], port)


def test_host_name_is_refused() -> None:
    with ExitStack() as stack, pytest.raises(SkepError, match="expected an IP address"):
        listen(stack, ["example.test"], 0)
