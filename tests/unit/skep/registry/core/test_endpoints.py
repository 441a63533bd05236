"""The endpoints of a registry, which use TLS unless it is configured as insecure."""

from __future__ import annotations

import pytest

from skep.registry.core.endpoints import RegistryEndpoint, is_insecure, list_endpoints, list_hosts


def urls(domain: str, insecure: tuple[str, ...] = (), mirrors: tuple[str, ...] = ()) -> list[str]:
    """Return the URLs that are tried."""
    return [endpoint.url for endpoint in list_endpoints(domain, insecure, mirrors)]


def test_registry_uses_only_https_by_default() -> None:
    assert urls("quay.io", mirrors=("https://m.io",)) == ["https://quay.io"]


def test_mirrors_come_before_docker_hub() -> None:
    assert urls("docker.io", mirrors=("https://m.io/",)) == [
        "https://m.io",
        "https://registry-1.docker.io",
    ]


def test_insecure_registry_tries_https_before_http() -> None:
    """Docker does the same."""
    assert urls("r.lan:5000", ("r.lan:5000",)) == ["https://r.lan:5000", "http://r.lan:5000"]


def test_only_insecure_mirror_skips_certificate_verification() -> None:
    mirrors = ("https://a.lan/", "https://b.lan:5000")

    candidates = list_endpoints("docker.io", ["b.lan:5000"], mirrors)

    assert list_hosts("docker.io", mirrors) == ["a.lan", "b.lan:5000"]
    assert [endpoint.verify for endpoint in candidates] == [True, False, True]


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
def test_loopback_and_listed_registries_are_insecure(
    host: str, address: str, expected: bool
) -> None:
    """An entry matches by name and port, or by a range that contains one of the addresses."""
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
def test_same_origin_ignores_case_and_default_port(url: str, expected: bool) -> None:
    """Credentials are sent only to the same origin."""
    assert expected is RegistryEndpoint("https://r.lan").is_same_origin(url)


@pytest.mark.parametrize(
    ("host", "expected"),
    [("r.lan:5000", True), ("[fd00::1]:5000", True), ("s.lan:5001", False), ("r.lan.io:1", False)],
)
def test_listed_host_without_a_port_can_stand_for_all_ports(host: str, expected: bool) -> None:
    assert (
        is_insecure(host, ["r.lan", "[fd00::1]", "s.lan:5000"], [], match_any_port=True) == expected
    )
