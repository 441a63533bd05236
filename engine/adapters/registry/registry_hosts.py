"""Endpoints of a registry, chosen by the settings and by recent answers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import structlog

from api.references import DEFAULT_DOMAIN
from engine.adapters.ttl_cache import TtlCache
from engine.core.images.registry_endpoints import RegistryEndpoint, endpoints, hosts, is_insecure
from engine.settings import LiveSettings

log = structlog.get_logger(__name__)

_HUB_SEARCH = "https://index.docker.io"
_FAILURE_LIFE_S = 300


class RegistryHosts:
    """Remembers registries' last working endpoint, and for some minutes failed mirrors."""

    def __init__(
        self, settings: LiveSettings, lookup: Callable[[str], Awaitable[list[str]]]
    ) -> None:
        self._settings = settings
        self._lookup = lookup
        self._answered: dict[str, RegistryEndpoint] = {}
        self._failed: TtlCache[str, bool] = TtlCache(_FAILURE_LIFE_S)

    async def of(self, domain: str, *, mirrors: bool = True) -> list[RegistryEndpoint]:
        """Return the endpoints to try; of the registry's own, only one that answered, if any."""
        current = self._settings.current
        chosen = [
            url
            for url in current.registry_mirrors
            if mirrors and not self._failed.get(url.rstrip("/"))
        ]
        insecure = [
            host
            for host in hosts(domain, chosen)
            if await self._is_insecure(host, current.insecure_registries)
        ]
        found = endpoints(domain, insecure, chosen)
        answered = self._answered.get(domain)
        if answered in found:
            return [endpoint for endpoint in found if endpoint.is_mirror] + [answered]
        return found

    async def for_search(self, domain: str) -> list[RegistryEndpoint]:
        """Return the endpoints for a search: Docker Hub has a separate host for it."""
        return (
            [RegistryEndpoint(_HUB_SEARCH)] if domain == DEFAULT_DOMAIN else await self.of(domain)
        )

    def has_answered(self, domain: str, endpoint: RegistryEndpoint) -> bool:
        """Return whether an endpoint is the registry's own that answered last."""
        return self._answered.get(domain) == endpoint

    def note_answer(self, domain: str, endpoint: RegistryEndpoint) -> None:
        """Record an endpoint that answered; later requests use it first."""
        if not endpoint.is_mirror:
            self._answered[domain] = endpoint

    def note_failure(self, domain: str, endpoint: RegistryEndpoint, reason: str) -> None:
        """Skip a mirror for some minutes; after an own endpoint of the registry, try all again."""
        if not endpoint.is_mirror:
            self._answered.pop(domain, None)
            return
        log.warning("registry.mirror_failed", mirror=endpoint.url, reason=reason,
                    ignored_s=_FAILURE_LIFE_S)  # fmt: skip
        self._failed.put(endpoint.url, value=True)

    async def _is_insecure(self, host: str, listed: tuple[str, ...]) -> bool:
        is_any_port = self._settings.current.is_insecure_on_any_port
        is_listed = is_insecure(host, listed, [], is_any_port=is_any_port)
        return is_listed or is_insecure(host, listed, await self._lookup(host))
