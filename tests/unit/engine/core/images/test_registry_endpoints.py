"""Registries are asked at the right place, with TLS unless told otherwise."""

from __future__ import annotations

import pytest

from engine.core.images.registry_endpoints import RegistryEndpoint, endpoints, hosts, is_insecure


def urls(domain: str, insecure: tuple[str, ...] = (), mirrors: tuple[str, ...] = ()) -> list[str]:
    """Return the URLs that are tried."""
    return [endpoint.url for endpoint in endpoints(domain, insecure, mirrors)]


def test_a_registry_is_asked_with_tls() -> None:
    """And nothing else."""
    assert ["https://quay.io"] == urls("quay.io", mirrors=("https://m.io",))


def test_mirrors_come_before_docker_hub() -> None:
    """For docker.io alone."""
    assert ["https://m.io", "https://registry-1.docker.io"] == urls(
        "docker.io", mirrors=("https://m.io/",)
    )


def test_an_insecure_registry_is_asked_with_tls_first() -> None:
    """As Docker does."""
    assert ["https://r.lan:5000", "http://r.lan:5000"] == urls("r.lan:5000", ("r.lan:5000",))


def test_only_an_insecure_mirror_is_spared_a_certificate() -> None:
    mirrors = ("https://a.lan/", "https://b.lan:5000")

    found = endpoints("docker.io", ["b.lan:5000"], mirrors)

    assert ["a.lan", "b.lan:5000"] == hosts("docker.io", mirrors)
    assert [True, False, True] == [endpoint.verify for endpoint in found]


@pytest.mark.parametrize(
    ("host", "address", "expected"),
    [
        ("localhost:5000", "", True),
        ("127.9.9.9", "127.9.9.9", True),
        ("[::1]:5000", "::1", True),
        ("10.1.2.3:5000", "10.1.2.3", True),
        ("named.lan", "10.1.2.3", True),
        ("k3d.localhost:5000", "127.0.0.1", True),
        ("named.lan", "11.0.0.1", False),
        ("unknown.lan", "", False),
        ("r.lan", "", True),
        ("r.lan:5000", "", False),
        ("s.lan:5000", "", True),
        ("s.lan", "", False),
        ("11.0.0.1", "11.0.0.1", False),
        ("localhost.evil.io", "", False),
    ],
)
def test_insecure_are_the_loopback_and_what_is_listed(
    host: str, address: str, expected: bool
) -> None:
    """By name with its port, or by the range that an address of it is in."""
    listed = ["10.0.0.0/8", "r.lan", "s.lan:5000", "non/sense"]

    assert expected is is_insecure(host, listed, [address] if address else [])


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("https://R.lan:443/v2/", True),
        ("https://r.lan/elsewhere", True),
        ("http://r.lan/", False),
        ("https://r.lan:5000/", False),
        ("https://storage.lan/", False),
    ],
)
def test_a_home_is_known_however_it_is_spelled(url: str, expected: bool) -> None:
    """There the credentials go."""
    assert expected is RegistryEndpoint("https://r.lan").is_same_origin(url)


@pytest.mark.parametrize(
    ("host", "expected"),
    [("r.lan:5000", True), ("[fd00::1]:5000", True), ("s.lan:5001", False), ("r.lan.io:1", False)],
)
def test_listed_host_without_a_port_can_stand_for_all_ports(host: str, expected: bool) -> None:
    assert is_insecure(host, ["r.lan", "[fd00::1]", "s.lan:5000"], [], is_any_port=True) == expected
