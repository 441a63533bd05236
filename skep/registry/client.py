"""The registry client: pull, search and login over HTTP."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Set
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

import msgspec

from skep.api.errors import InvalidArgument, SkepError
from skep.api.outbound.core.senders import OutboundResponse, describe_foreign, is_foreign
from skep.api.references import Reference, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.process.ttl_cache import TtlCache
from skep.registry.core.auth import basic_auth_header, registry_domain
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.endpoints import RegistryEndpoint
from skep.registry.core.errors import (
    ForeignResponse,
    LoginFailed,
    RegistryBusy,
    RegistryRefused,
    RegistryUnreachable,
    is_registry_ping,
)
from skep.registry.core.link_header import parse_next_page_query
from skep.registry.core.manifest import (
    ACCEPTED_MANIFESTS,
    MAX_MANIFEST_BYTES,
    Descriptor,
    parse_media_type,
)
from skep.registry.core.retry import is_temporary, is_temporary_for_manifest
from skep.registry.core.search import SearchNotSupported, SearchResult, parse_search_results
from skep.registry.download import BlobFile
from skep.registry.port import FetchedManifest, FetchedPage, LiveRegistrySettings
from skep.registry.requests import RegistryRequests
from skep.registry.retry import with_retries
from skep.registry.session import iter_body, read_body_prefix, read_limited, translate_errors
from skep.registry.upload import Uploader

if TYPE_CHECKING:
    import aiohttp

Result = TypeVar("Result")

_MAX_TAG_LIST_BYTES = 8 << 20
_MAX_SEARCH_BYTES = 1 << 20
_MANIFEST_ATTEMPTS = 3
_ACCEPT = {"Accept": ", ".join(ACCEPTED_MANIFESTS)}
_RESOLVED_TTL_S = 7 * 24 * 3600
_MAX_RESOLVED_BYTES = 32 << 10
_MAX_PING_BYTES = 64 << 10
_CONTENT_RANGE = re.compile(r"bytes (\d+)-\d+/(?:\d+|\*)")


class _TagList(msgspec.Struct):
    tags: list[str] | None = None


class HttpRegistry:
    """Implements `Registry`."""

    def __init__(self, settings: LiveRegistrySettings) -> None:
        self._settings = settings
        self._requests = RegistryRequests(settings)
        self._resolved: TtlCache[str, FetchedManifest] = TtlCache(_RESOLVED_TTL_S)
        uploader = Uploader(self._requests)
        self.blob_size = uploader.blob_size
        self.mount = uploader.mount
        self.upload = uploader.upload
        self.put_manifest = uploader.put_manifest

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Implement `Registry.manifest`."""
        return await self._retry_briefly(lambda: self._fetch_manifest(reference, auth))

    async def resolve(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Implement `Registry.resolve`."""
        known = self._resolved.get(str(reference))
        if known is not None and await self._find_digest(reference, auth) == known.digest:
            return known
        fetched = await self.manifest(reference, auth)
        if len(fetched.document) <= _MAX_RESOLVED_BYTES:
            self._resolved.put(str(reference), fetched)
        return fetched

    async def _find_digest(self, reference: Reference, auth: AuthConfig | None) -> str:
        """Return the digest in the response to HEAD; "" for any other response."""
        path = f"manifests/{reference.digest or reference.tag}"
        try:
            async with self._requests.get(reference, path, auth, _ACCEPT, method="HEAD") as head:
                return head.headers.get("Docker-Content-Digest", "")
        except SkepError:  # the GET that follows is retried, and its response explains the error
            return ""

    async def _retry_briefly(self, request: Callable[[], Awaitable[Result]]) -> Result:
        attempts = min(_MANIFEST_ATTEMPTS, self._settings.current.max_download_attempts)
        return await with_retries(request, attempts, is_temporary_for_manifest)

    async def _fetch_manifest(
        self, reference: Reference, auth: AuthConfig | None
    ) -> FetchedManifest:
        tag_or_digest = reference.digest or reference.tag
        async with self._requests.get(
            reference, f"manifests/{tag_or_digest}", auth, _ACCEPT
        ) as response:
            document = await read_limited(response, MAX_MANIFEST_BYTES, "image manifest")
            media_type = parse_media_type(response.headers.get("Content-Type", ""))
        digest = digest_of(document, algorithm_of(reference.digest))
        if reference.digest and digest != reference.digest:
            raise InvalidArgument(f"manifest verification failed for digest {reference.digest}")
        return FetchedManifest(media_type, digest, document)

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        """Implement `Registry.read_blob`."""

        async def read() -> bytes:
            async with self._requests.get(reference, f"blobs/{blob.digest}", auth, {}) as response:
                return await read_limited(response, blob.size, f"blob {blob.digest}")

        return await self._retry(read)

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
        """Implement `Registry.read_page`."""

        async def read() -> FetchedPage | None:
            headers = {"Accept": accept}
            async with self._requests.get(reference, path, auth, headers, absent) as response:
                if response.status in absent:
                    return None
                body = await read_body_prefix(response, max_bytes + 1)
                link = ", ".join(response.headers.getall("Link", []))
            return FetchedPage(body[: max_bytes + 1], link)

        return await self._retry_briefly(read)

    async def tags(self, reference: Reference, auth: AuthConfig | None) -> list[str]:
        """Implement `Registry.tags`."""
        tags: dict[str, None] = {}
        path, remaining_bytes = "tags/list", _MAX_TAG_LIST_BYTES
        while path:
            async with self._requests.get(reference, path, auth, {}) as response:
                document = await read_limited(response, remaining_bytes, "list of tags")
                query = parse_next_page_query(response.headers.getall("Link", []))
            try:
                page = msgspec.json.decode(document, type=_TagList).tags or []
            except (msgspec.MsgspecError, RecursionError) as error:
                raise RegistryRefused(f"malformed list of tags: {error}") from error
            # Stop at a page without new tags, in case the registry paginates forever.
            path = f"tags/list?{query}" if query and not tags.keys() >= set(page) else ""
            tags.update(dict.fromkeys(page))
            remaining_bytes -= len(document)
        return list(tags)

    async def download(
        self,
        reference: Reference,
        blob: Descriptor,
        auth: AuthConfig | None,
        path: Path,
        progress: Callable[[int], None],
    ) -> None:
        """Implement `Registry.download`."""
        async with BlobFile.open(path, blob.size, progress) as file:
            await self._retry(lambda: self._resume_download(reference, blob, auth, file))

    async def _retry(self, request: Callable[[], Awaitable[Result]]) -> Result:
        attempts = self._settings.current.max_download_attempts
        return await with_retries(request, attempts, is_temporary)

    async def _resume_download(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None, file: BlobFile
    ) -> None:
        if file.is_complete:  # the connection broke after the last byte
            return
        offset = file.size
        headers = {"Range": f"bytes={offset}-"} if offset else {}
        async with self._requests.get(reference, f"blobs/{blob.digest}", auth, headers) as response:
            if offset and not _is_resumed(response, offset):
                await file.restart()
            await file.append(iter_body(response))
            if not file.is_complete:
                raise RegistryUnreachable(str(response.url), "unexpected EOF")

    async def search(self, domain: str, query: str, auth: AuthConfig | None) -> list[SearchResult]:
        """Implement `Registry.search`."""
        failure: RegistryUnreachable | None = None
        for endpoint in await self._requests.hosts.get_search_endpoints(domain):
            url = f"{endpoint.url}/v1/search?{query}"
            headers = {"Authorization": basic_auth_header(auth)} if auth and auth.username else {}
            try:
                async with await self._requests.session.request(
                    endpoint, "GET", url, headers
                ) as response:
                    with translate_errors(url):
                        document = await read_limited(response, _MAX_SEARCH_BYTES, "list of images")
            except RegistryUnreachable as error:
                failure = error
                continue
            if response.status != HTTPStatus.OK:
                raise SearchNotSupported(domain, response.status)
            try:
                return parse_search_results(document)
            except InvalidArgument as error:
                raise RegistryRefused(error.message) from error
        assert failure is not None
        raise failure

    async def login(self, auth: AuthConfig) -> str:
        """Implement `Registry.login`."""
        # Normalize the domain by parsing a reference with a dummy repository name.
        domain = parse_normalized(f"{registry_domain(auth.serveraddress)}/x").domain
        failure: RegistryUnreachable | None = None
        for endpoint in await self._requests.hosts.get_endpoints(domain, mirrors=False):
            url = f"{endpoint.url}/v2/"
            try:
                return await self._login(endpoint, url, auth)
            except RegistryUnreachable as error:
                failure = error
        assert failure is not None
        raise failure

    async def _login(self, endpoint: RegistryEndpoint, url: str, auth: AuthConfig) -> str:
        async with await self._requests.session.request(endpoint, "GET", url, {}) as response:
            challenges = response.headers.getall("WWW-Authenticate", [])
            with translate_errors(url):
                body = await read_body_prefix(response, _MAX_PING_BYTES)
        received = OutboundResponse(response.status, response.headers, body)
        if is_foreign(received, has_own_format=is_registry_ping(received)):
            raise ForeignResponse(url, describe_foreign(received))
        if response.status == HTTPStatus.OK:
            return ""
        try:
            authorizer = self._requests.authorizer
            identity_token = ""
            if not auth.identitytoken:
                identity_token = await authorizer.fetch_identity_token(endpoint, challenges, auth)
            header = await authorizer.authorize(endpoint, "", auth, challenges, url)
        except RegistryBusy:
            raise
        except RegistryRefused as error:
            raise LoginFailed(url, f"401 Unauthorized: {error.message}") from error
        headers = {"Authorization": header}
        async with await self._requests.session.request(endpoint, "GET", url, headers) as response:
            if response.status != HTTPStatus.OK:
                status = f"{response.status} {HTTPStatus(response.status).phrase}"
                raise LoginFailed(url, status)
        return identity_token

    async def close(self) -> None:
        """Implement `Registry.close`."""
        await self._requests.session.close()


def _is_resumed(response: aiohttp.ClientResponse, offset: int) -> bool:
    """Return whether the response resumes at `offset`; if not, it contains the whole blob."""
    if response.status != HTTPStatus.PARTIAL_CONTENT:
        return False
    match = _CONTENT_RANGE.fullmatch(response.headers.get("Content-Range", ""))
    if match is None or int(match[1]) != offset:
        raise RegistryRefused("the registry sent a different byte range than requested")
    return True
