"""Choose the HTTP proxy for a request, following the same rules as Go.

Source:  documentation of Go's package golang.org/x/net/http/httpproxy, type Config.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit

from skep.api.errors import InvalidArgument

DEFAULT_PORTS = {"http": 80, "https": 443}

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


@dataclass(frozen=True, slots=True)
class Proxies:
    """The proxy environment variables.

    `http` and `https` are the values of HTTP_PROXY and HTTPS_PROXY, or "" if unset. `direct` lists
    the entries of NO_PROXY.

    A proxy's URL may contain a password, so `repr` omits it.
    """

    http: str = ""
    https: str = ""
    direct: tuple[str, ...] = ()

    def __repr__(self) -> str:
        """Omit the proxy URLs."""
        return f"Proxies(direct={self.direct})"

    def applies_to(self, url: str) -> bool:
        """Return whether requests to a URL use a proxy. Loopback addresses are never proxied."""
        if not self.http and not self.https:
            return False
        parts = urlsplit(url)
        host = (parts.hostname or "").lower()
        port = parts.port or DEFAULT_PORTS.get(parts.scheme, 0)
        address = _parse_address(host)
        if host == "localhost" or (address is not None and address.is_loopback):
            return False
        if any(_matches_no_proxy(entry, host, port, address) for entry in self.direct):
            return False
        return bool(self.https if parts.scheme == "https" else self.http)


def read_proxies(environment: Mapping[str, str], *, reads_all_proxy: bool = False) -> Proxies:
    """Read HTTP_PROXY, HTTPS_PROXY and NO_PROXY, or their lower-case forms.

    reads_all_proxy: fall back to ALL_PROXY for an unset variable, as curl does but Go does not.
    """

    def get_variable(name: str) -> str:
        return (environment.get(name) or environment.get(name.lower()) or "").strip()

    entries = (entry.strip().lower() for entry in get_variable("NO_PROXY").split(","))
    default = get_variable("ALL_PROXY") if reads_all_proxy else ""
    return Proxies(
        get_variable("HTTP_PROXY") or default,
        get_variable("HTTPS_PROXY") or default,
        tuple(filter(None, entries)),
    )


def select_proxy(proxies: Proxies, url: str) -> str:
    """Return the proxy to use for a URL, or "" for a direct connection.

    Errors:  InvalidArgument if the proxy's scheme is not http or https.
    """
    if not proxies.applies_to(url):
        return ""
    proxy = proxies.https if urlsplit(url).scheme == "https" else proxies.http
    scheme, separator, _ = proxy.partition("://")
    if separator and scheme.lower() not in DEFAULT_PORTS:
        raise InvalidArgument(f"{scheme} proxies are not supported: name an HTTP proxy")
    return proxy if separator else f"http://{proxy}"


def _matches_no_proxy(entry: str, host: str, port: int, address: _Address | None) -> bool:
    """Return whether a NO_PROXY entry matches a host: by CIDR range, address, name or domain."""
    if entry == "*":
        return True
    if "/" in entry:
        try:
            return address is not None and address in ipaddress.ip_network(entry, strict=False)
        except ValueError:
            return False
    name, entry_port = _split_host_port(entry)
    if not name or entry_port not in {"", str(port)}:
        return False
    entry_address = _parse_address(name)
    if entry_address is not None:
        return entry_address == address
    name = name.removeprefix("*")
    return host.endswith(name) if name.startswith(".") else f".{host}".endswith(f".{name}")


def _split_host_port(entry: str) -> tuple[str, str]:
    """Split `host`, `host:port`, an IPv6 address or `[address]:port` into its host and port."""
    if entry.startswith("["):
        name, _, rest = entry[1:].partition("]")
        return name, rest.removeprefix(":")
    name, colon, port = entry.partition(":")
    return (entry, "") if ":" in port or not colon else (name, port)


def _parse_address(text: str) -> _Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None
