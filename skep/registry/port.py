"""The `Registry` interface to image registries (OCI distribution specification), and its types."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence, Set
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.auth import BearerToken
from skep.registry.core.manifest import Descriptor
from skep.registry.core.search import SearchResult


class RegistrySettings(Protocol):
    """Registry settings, named as in daemon.json."""

    @property
    def insecure_registries(self) -> tuple[str, ...]:
        """The hosts and CIDR ranges that may be contacted without TLS."""

    @property
    def is_insecure_on_any_port(self) -> bool:
        """Whether an insecure host without a port matches every port."""

    @property
    def registry_mirrors(self) -> tuple[str, ...]:
        """The URLs of Docker Hub's mirrors."""

    @property
    def max_download_attempts(self) -> int:
        """The number of attempts for each download."""


class LiveRegistrySettings(Protocol):
    """The source of the settings. A reload replaces `current`, so read it at each use."""

    @property
    def current(self) -> RegistrySettings:
        """The current settings."""


class FetchedManifest(Struct, frozen=True):
    """A manifest or an index exactly as the registry sent it, with the digest of these bytes."""

    media_type: str
    digest: str
    document: bytes


class FetchedPage(Struct, frozen=True):
    """A response's body, and its Link header, which names the next page."""

    body: bytes
    link: str = ""


class AuthProvider(Protocol):
    """A build client that fetches tokens itself, so its password never reaches the daemon."""

    async def token(self, realm: str, service: str, scopes: Sequence[str]) -> BearerToken:
        """Return a token for a registry. Errors: any error that the client reports."""

    async def login(self) -> AuthConfig | None:
        """Return the credentials, for registries without a token server."""


class DelegatedAuth(AuthConfig, frozen=True, kw_only=True):
    """Credentials that the build client keeps; the daemon requests tokens from `provider`.

    `identity` is a stable identifier of the credentials, used as the key of the token cache.
    """

    provider: AuthProvider
    identity: str


class BlobSource(Protocol):
    """A blob to upload; after a failure it is read again from its beginning."""

    def chunks(self) -> AsyncIterator[bytes]:
        """Yield the content from its beginning."""

    def descriptor(self) -> tuple[str, int]:
        """Return the content's (digest, size). Call this only after `chunks` is exhausted."""


class Registry(Protocol):
    """A client that reads from and writes to registries. Its error messages match Docker's.

    `auth` holds the user's credentials for the reference's registry, and is sent only there.
    """

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Fetch a manifest by tag or digest, and verify it if a digest is given.

        Errors:  NotFound (no such manifest, repository, or no access), InvalidArgument (wrong
                 digest, too large), Internal (network or registry error).
        """

    async def resolve(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """As `manifest`, but confirm an unchanged one with HEAD, which costs no pull quota."""

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        """Read a small blob without verifying it; reading stops one byte past `blob.size`."""

    async def read_page(
        self,
        reference: Reference,
        path: str,
        auth: AuthConfig | None,
        *,
        accept: str,
        max_bytes: int,
        absent: Set[int],
    ) -> FetchedPage | None:
        """Read a path below the repository's URL; return None for a status code in `absent`.

        Reading stops one byte after `max_bytes`, and nothing is verified.
        Errors:  as `manifest`.
        """

    async def download(
        self,
        reference: Reference,
        blob: Descriptor,
        auth: AuthConfig | None,
        path: Path,
        progress: Callable[[int], None],
    ) -> None:
        """Append the missing part of a blob to a file; retry after a broken connection.

        Verifies the size, but not the content. `progress` gets the number of bytes in the file.
        Errors:  as `manifest`; the partial file is kept so that the download can be resumed.
        """

    async def tags(self, reference: Reference, auth: AuthConfig | None) -> list[str]:
        """Return all tags of a repository."""

    async def blob_size(
        self, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> int | None:
        """Return the size of a blob in the repository, or None if it does not exist there.

        Skips mirrors, since this precedes a push.
        Errors:  Internal (network or registry error).
        """

    async def mount(
        self, reference: Reference, digest: str, origins: Sequence[str], auth: AuthConfig | None
    ) -> str:
        """Mount a blob from another repository in the same registry.

        `origins` are the paths of candidate repositories, tried in order. Returns the path that the
        blob was mounted from, or "" if every attempt failed.
        Errors:  as `blob_size`.
        """

    async def upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        """Upload a blob, with retries after a broken connection. Errors: as `blob_size`."""

    async def put_manifest(
        self, reference: Reference, media_type: str, document: bytes, auth: AuthConfig | None
    ) -> None:
        """Upload a manifest under a tag or its digest; the registry must have its blobs already.

        Errors:  as `blob_size`.
        """

    async def search(self, domain: str, query: str, auth: AuthConfig | None) -> list[SearchResult]:
        """Return a registry's search results; `query` is a query string.

        Errors:  SearchNotSupported, Internal (network or registry error).
        """

    async def login(self, auth: AuthConfig) -> str:
        """Log in to the registry at `auth.serveraddress`; return an identity token or "".

        Errors:  LoginFailed (401), Internal (registry unreachable).
        """

    async def close(self) -> None:
        """Close all connections."""
