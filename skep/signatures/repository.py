"""The interface through which signatures are read from a registry, and its implementation."""

from __future__ import annotations

from http import HTTPStatus
from typing import Final, Protocol

from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.port import FetchedPage, Registry

_ABSENT: Final = frozenset({HTTPStatus.NOT_FOUND})
# Registries without the referrers API send any of these.
_NO_REFERRERS: Final = _ABSENT | {
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.METHOD_NOT_ALLOWED,
    HTTPStatus.NOT_ACCEPTABLE,
}


class Repository(Protocol):
    """One repository of a registry."""

    async def read(self, path: str, *, accept: str, max_bytes: int) -> FetchedPage | None:
        """Get a path below `/v2/NAME/`; return None if the registry does not have it.

        An oversized body may be truncated anywhere after `max_bytes` + 1 bytes. The caller must
        check the size and the digest.
        Errors:  SkepError, for every failure of the registry or the network.
        """


class RegistryRepository:
    """Implements `Repository` for the repository of an image."""

    def __init__(self, registry: Registry, image: Reference, auth: AuthConfig | None) -> None:
        self._registry = registry
        self._repository = image.bare()
        self._auth = auth

    async def read(self, path: str, *, accept: str, max_bytes: int) -> FetchedPage | None:
        """Implement `Repository.read`."""
        absent = _NO_REFERRERS if path.startswith("referrers/") else _ABSENT
        return await self._registry.read_page(
            self._repository, path, self._auth, accept=accept, max_bytes=max_bytes, absent=absent
        )
