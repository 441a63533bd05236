"""Endpoints are chosen by the settings, by addresses, and by what answered lately."""

from __future__ import annotations

from engine.adapters.registry.registry_hosts import RegistryHosts
from engine.settings import LiveSettings, Settings

ADDRESSES = {"r.lan:5000": ["10.1.2.3"], "k3d.localhost:5000": ["127.0.0.1"]}


async def lookup(host: str) -> list[str]:
    """Return the addresses of a host."""
    return ADDRESSES.get(host, [])


def hosts(**settings: tuple[str, ...]) -> RegistryHosts:
    """Return the choice that these settings make."""
    return RegistryHosts(LiveSettings(Settings(**settings)), lookup)  # type: ignore[arg-type]


async def test_a_range_holds_for_names_in_it() -> None:
    """As Docker does: the loopback's always, others where they are listed."""
    found = hosts(insecure_registries=("10.0.0.0/8",))

    assert ["https://r.lan:5000", "http://r.lan:5000"] == [
        endpoint.url for endpoint in await found.of("r.lan:5000")
    ]
    assert 1 == len(await hosts().of("r.lan:5000"))
    assert 2 == len(await hosts().of("k3d.localhost:5000"))


async def test_a_mirror_that_failed_is_left_out_for_a_while() -> None:
    """Or each layer would wait for it."""
    found = hosts(registry_mirrors=("https://a.lan/", "https://b.lan"))
    first, *_ = await found.of("docker.io")

    found.record_failure("docker.io", first, "no answer")

    assert "https://a.lan" == first.url
    assert ["https://b.lan", "https://registry-1.docker.io"] == [
        endpoint.url for endpoint in await found.of("docker.io")
    ]


async def test_an_endpoint_that_answered_is_asked_first_until_it_fails() -> None:
    """A registry without TLS costs one failed try, not one for each layer."""
    found = hosts()
    _, plain = await found.of("localhost:5000")

    found.record_success("localhost:5000", plain)

    assert [plain] == await found.of("localhost:5000")
    found.record_failure("localhost:5000", plain, "no answer")
    assert 2 == len(await found.of("localhost:5000"))
