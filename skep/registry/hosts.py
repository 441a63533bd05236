"""Choose a registry's endpoints from the settings, and from recent successes and failures."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import structlog

from skep.api.references import DEFAULT_DOMAIN
from skep.process.ttl_cache import TtlCache
from skep.registry.core.endpoints import RegistryEndpoint, is_insecure, list_endpoints, list_hosts
from skep.registry.port import LiveRegistrySettings

log = structlog.get_logger(__name__)

_DOCKER_HUB_SEARCH_URL = "https://index.docker.io"
_FAILURE_TTL_S = 300


class RegistryHosts:
    """Tracks each registry's last working endpoint, and skips failed mirrors for five minutes."""

    def __init__(
        self, settings: LiveRegistrySettings, lookup: Callable[[str], Awaitable[list[str]]]
    ) -> None:
        self._settings = settings
        self._resolve_host = lookup
        self._last_working: dict[str, RegistryEndpoint] = {}
        self._failed_mirrors: TtlCache[str, bool] = TtlCache(_FAILURE_TTL_S)

    async def get_endpoints(self, domain: str, *, mirrors: bool = True) -> list[RegistryEndpoint]:
        """Return the endpoints to try: mirrors first, then the last working endpoint, if known."""
        settings = self._settings.current
        usable_mirrors = [
            url
            for url in settings.registry_mirrors
            if mirrors and not self._failed_mirrors.get(url.rstrip("/"))
        ]
        insecure_hosts = [
            host
            for host in list_hosts(domain, usable_mirrors)
            if await self._is_insecure(host, settings.insecure_registries)
        ]
        candidates = list_endpoints(domain, insecure_hosts, usable_mirrors)
        last_working = self._last_working.get(domain)
        if last_working in candidates:
            return [endpoint for endpoint in candidates if endpoint.is_mirror] + [last_working]
        return candidates

    async def get_search_endpoints(self, domain: str) -> list[RegistryEndpoint]:
        """Return the endpoints for a search: Docker Hub has a separate host for it."""
        return (
            [RegistryEndpoint(_DOCKER_HUB_SEARCH_URL)]
            if domain == DEFAULT_DOMAIN
            else await self.get_endpoints(domain)
        )

    def is_last_working(self, domain: str, endpoint: RegistryEndpoint) -> bool:
        """Return whether the registry's last successful request used this endpoint."""
        return self._last_working.get(domain) == endpoint

    def record_success(self, domain: str, endpoint: RegistryEndpoint) -> None:
        """Record an endpoint that responded; later requests use it first."""
        if not endpoint.is_mirror:
            self._last_working[domain] = endpoint

    def record_failure(self, domain: str, endpoint: RegistryEndpoint, reason: str) -> None:
        """Skip a failed mirror for five minutes, or forget the last working endpoint."""
        if not endpoint.is_mirror:
            self._last_working.pop(domain, None)
            return
        log.warning("registry.mirror_failed", mirror=endpoint.url, reason=reason,
                    ignored_s=_FAILURE_TTL_S)  # fmt: skip
        self._failed_mirrors.put(endpoint.url, value=True)

    async def _is_insecure(self, host: str, insecure_registries: tuple[str, ...]) -> bool:
        match_any_port = self._settings.current.is_insecure_on_any_port
        is_listed = is_insecure(host, insecure_registries, [], match_any_port=match_any_port)
        return is_listed or is_insecure(host, insecure_registries, await self._resolve_host(host))
