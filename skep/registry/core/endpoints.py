"""Endpoints of a registry: mirrors first, then the registry itself, with or without TLS."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from skep.api.outbound.core.proxies import DEFAULT_PORTS
from skep.api.references import DEFAULT_DOMAIN

_DOCKER_HUB_HOST = "registry-1.docker.io"
_LOOPBACK = ("127.0.0.0/8", "::1/128")


@dataclass(frozen=True, slots=True)
class RegistryEndpoint:
    """The base URL of a registry or mirror, without a trailing slash.

    If `verify` is set, the server's TLS certificate must be valid.

    The registry's credentials are never sent to a mirror.
    """

    url: str
    verify: bool = True
    is_mirror: bool = False

    def is_same_origin(self, url: str) -> bool:
        """Return whether a URL has this endpoint's scheme, host and port, after normalization."""
        return _parse_origin(url) == _parse_origin(self.url)

    def is_same_host(self, url: str) -> bool:
        """Return whether a URL has this endpoint's host name, regardless of the port."""
        return urlsplit(url).hostname == urlsplit(self.url).hostname


def list_endpoints(
    domain: str, insecure: Collection[str], mirrors: Sequence[str]
) -> list[RegistryEndpoint]:
    """Return the endpoints to try, in order.

    `insecure` contains the hosts returned by `list_hosts` that are considered insecure.
    An insecure registry is tried with TLS first, without verification, and then with plain HTTP.
    """
    if domain == DEFAULT_DOMAIN:
        mirror_endpoints = [
            RegistryEndpoint(
                url.rstrip("/"), verify=urlsplit(url).netloc not in insecure, is_mirror=True
            )
            for url in mirrors
        ]
        return [*mirror_endpoints, RegistryEndpoint(f"https://{_DOCKER_HUB_HOST}")]
    if domain in insecure:
        return [
            RegistryEndpoint(f"https://{domain}", verify=False),
            RegistryEndpoint(f"http://{domain}"),
        ]
    return [RegistryEndpoint(f"https://{domain}")]


def list_hosts(domain: str, mirrors: Sequence[str]) -> list[str]:
    """Return the `host[:port]` of each endpoint that can be configured as insecure."""
    return [urlsplit(url).netloc for url in mirrors] if domain == DEFAULT_DOMAIN else [domain]


def is_insecure(
    host: str,
    insecure_registries: Collection[str],
    addresses: Collection[str],
    *,
    match_any_port: bool = False,
) -> bool:
    """Return whether a registry may be contacted without TLS.

    That is allowed if `insecure_registries` contains its exact host and port, or if one of its
    addresses is loopback or in a listed CIDR range. With `match_any_port`, a listed host without a
    port matches all ports.
    """
    if host in insecure_registries or urlsplit(f"//{host}").hostname == "localhost":
        return True
    if match_any_port and host.rpartition(":")[0] in insecure_registries:
        return True
    ranges = [
        ipaddress.ip_network(cidr, strict=False)
        for cidr in (*_LOOPBACK, *insecure_registries)
        if is_cidr(cidr)
    ]
    return any(
        ipaddress.ip_address(address) in network for address in addresses for network in ranges
    )


def is_cidr(entry: str) -> bool:
    """Return whether an entry is an address range in CIDR notation."""
    if "/" not in entry:
        return False
    try:
        ipaddress.ip_network(entry, strict=False)
    except ValueError:
        return False
    return True


def _parse_origin(url: str) -> tuple[str, str | None, int | None]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or DEFAULT_PORTS.get(parts.scheme)
