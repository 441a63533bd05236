"""Endpoints are chosen by the settings, by resolved addresses, and by recent responses."""

from __future__ import annotations

from engine.settings import LiveSettings, Settings
from skep.registry.hosts import RegistryHosts

ADDRESSES = {"r.lan:5000": ["10.1.2.3"], "k3d.localhost:5000": ["127.0.0.1"]}


async def lookup(host: str) -> list[str]:
    """Return the addresses of a host."""
    return ADDRESSES.get(host, [])


def hosts(**settings: tuple[str, ...]) -> RegistryHosts:
    """Return a `RegistryHosts` with these settings."""
    return RegistryHosts(LiveSettings(Settings(**settings)), lookup)  # type: ignore[arg-type]


async def test_insecure_range_applies_to_names_that_resolve_into_it() -> None:
    """As in Docker, the loopback range is always insecure."""
    registry_hosts = hosts(insecure_registries=("10.0.0.0/8",))

    assert [endpoint.url for endpoint in await registry_hosts.get_endpoints("r.lan:5000")] == [
        "https://r.lan:5000",
        "http://r.lan:5000",
    ]
    assert len(await hosts().get_endpoints("r.lan:5000")) == 1
    assert len(await hosts().get_endpoints("k3d.localhost:5000")) == 2


async def test_failed_mirror_is_skipped_for_a_while() -> None:
    """Otherwise each layer would wait for it."""
    registry_hosts = hosts(registry_mirrors=("https://a.lan/", "https://b.lan"))
    first, *_ = await registry_hosts.get_endpoints("docker.io")

    registry_hosts.record_failure("docker.io", first, "no answer")

    assert first.url == "https://a.lan"
    assert [endpoint.url for endpoint in await registry_hosts.get_endpoints("docker.io")] == [
        "https://b.lan",
        "https://registry-1.docker.io",
    ]


async def test_last_working_endpoint_is_used_until_it_fails() -> None:
    """A registry without TLS then costs one failed attempt, not one per layer."""
    registry_hosts = hosts()
    _, plain = await registry_hosts.get_endpoints("localhost:5000")

    registry_hosts.record_success("localhost:5000", plain)

    assert await registry_hosts.get_endpoints("localhost:5000") == [plain]
    registry_hosts.record_failure("localhost:5000", plain, "no answer")
    assert len(await registry_hosts.get_endpoints("localhost:5000")) == 2
