"""Choose between the proxy and a direct connection, based on proxy settings and reachability."""

from __future__ import annotations

import os
import socket
import threading
import time
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from skep.api.errors import InvalidArgument
from skep.api.outbound.core.proxies import DEFAULT_PORTS, Proxies, read_proxies, select_proxy
from skep.api.outbound.timeouts import PROBE_TIMEOUT_S

_PROBE_INTERVAL_S: Final = 30
_MAX_SERVERS: Final = 4096

_Server = tuple[str, int]


def get_proxies() -> Proxies:
    """Read the proxies from the environment, to which the daemon exports its `proxies` setting."""
    return read_proxies(os.environ)


def get_proxy(url: str) -> str:
    """Return the proxy configured for a URL, or "". Errors: InvalidArgument."""
    return select_proxy(get_proxies(), url)


def get_proxy_if_needed(url: str) -> str:
    """Return the proxy for a URL; "" if the server is directly reachable, as within the cluster.

    Blocks for up to `PROBE_TIMEOUT_S`. Errors: InvalidArgument.
    """
    if not get_proxies().applies_to(url):
        return ""
    parts = urlsplit(url)
    server = parts.hostname or "", parts.port or DEFAULT_PORTS.get(parts.scheme, 0)
    return "" if reachability_cache.is_directly_reachable(server) else get_proxy(url)


def build_curl_environment(url: str) -> dict[str, str]:
    """Return environment variables that apply these proxy rules to libcurl programs such as Git.

    May block, as `get_proxy_if_needed` does.
    """
    proxies = read_proxies(os.environ, reads_all_proxy=True)
    if not proxies.http and not proxies.https:
        return {}
    no_proxy_hosts = ["localhost", "127.0.0.1", "::1", *proxies.direct]
    variables = {"https_proxy": proxies.https}
    with suppress(InvalidArgument, ValueError):  # curl also speaks SOCKS, and reports a bad URL
        if url.startswith(("http://", "https://")) and not proxies.applies_to(url):
            # curl's no_proxy does not support ports.
            no_proxy_hosts.append(urlsplit(url).hostname or "")
        elif url.startswith("http://") and get_proxy_if_needed(url):
            variables["http_proxy"] = proxies.http  # curl ignores HTTP_PROXY in capitals
    variables["no_proxy"] = variables["NO_PROXY"] = (
        "*" if "*" in no_proxy_hosts else ",".join(no_proxy_hosts)
    )
    return {name: value for name, value in variables.items() if value}


class ReachabilityCache:
    """Probes and caches which servers are reachable without a proxy.

    Once a server has been found reachable, requests to it keep bypassing the proxy, so that no
    token is sent to the proxy while the server is down.
    """

    def __init__(self) -> None:
        self._reachable: set[_Server] = set()
        self._next_probe_s: dict[_Server, float] = {}

    def is_directly_reachable(self, server: _Server) -> bool:
        """Return whether a server is reachable without a proxy. May block for `PROBE_TIMEOUT_S`."""
        if server not in self._reachable and self._next_probe_s.get(server, 0) <= time.monotonic():
            # Probe in a thread, since DNS lookups have no timeout. If the probe outlasts the
            # wait, later calls still use its result.
            probe = threading.Thread(target=self._probe, args=(server,), name="probe", daemon=True)
            probe.start()
            probe.join(PROBE_TIMEOUT_S)
            if len(self._next_probe_s) >= _MAX_SERVERS:
                self._next_probe_s.clear()
            self._next_probe_s[server] = time.monotonic() + _PROBE_INTERVAL_S
        return server in self._reachable

    def _probe(self, server: _Server) -> None:
        with suppress(OSError, UnicodeError):
            if not _is_on_link(server):
                socket.create_connection(server, PROBE_TIMEOUT_S).close()
            if len(self._reachable) >= _MAX_SERVERS:
                self._reachable.pop()
            self._reachable.add(server)


def _is_on_link(server: _Server) -> bool:
    """Return whether a server has an IPv4 address on one of this machine's own networks.

    Errors:  OSError if its name does not resolve.
    """
    for family, kind, _, _, address in socket.getaddrinfo(*server, type=socket.SOCK_DGRAM):
        if family == socket.AF_INET:  # IPv6 ignores SO_DONTROUTE
            with socket.socket(family, kind) as udp:
                udp.setsockopt(socket.SOL_SOCKET, socket.SO_DONTROUTE, 1)
                if udp.connect_ex(address) == 0:  # sends nothing
                    return True
    return False


reachability_cache = ReachabilityCache()
