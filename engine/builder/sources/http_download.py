"""Download files for `ADD`, revalidating cached files with conditional requests."""

from __future__ import annotations

import asyncio
import hashlib
import os
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from pathlib import Path
from urllib.parse import unquote, urljoin, urlsplit
from weakref import WeakValueDictionary

import aiohttp
from yarl import URL

from api.errors import InvalidArgument, NotFound, SkepError, Unavailable
from api.exact_url import exact_url
from api.references import is_digest
from api.trust import allow_partial_chain
from api.url_credentials import redact_credentials
from engine.builder.plan.git_url import compute_url_cache_key
from engine.builder.plan.steps import RemoteFile
from engine.builder.sources.provider import DownloadProgress, SourceLease
from engine.builder.sources.source_cache import SourceCache, SourceMetadata
from process.tasks import finish_in_thread
from registry.core.proxies import read_proxies, select_proxy
from registry.download import BlobFile
from registry.session import translate_errors

_SOURCE_KIND = "source.http"
_MAX_BYTES = 100 << 30
_CONNECT_TIMEOUT_S, _READ_TIMEOUT_S = 15, 60
_DEFAULT_FILE_NAME = "__unnamed__"
_FILE_MODE = 0o600
_REDIRECT_STATUSES = frozenset({301, 302, 303, 307, 308})
_MAX_REDIRECTS = 10
_MAX_NAME_BYTES = 255  # NAME_MAX
_SECOND_NS = 1_000_000_000


class ChecksumMismatch(InvalidArgument):
    """The download does not match the checksum in the Dockerfile."""

    def __init__(self, actual: str, expected: str) -> None:
        super().__init__(f"digest mismatch {actual}: {expected}")


class HttpDownloader:
    """Downloads into the source cache; requests for the same URL are serialized."""

    def __init__(self, cache: SourceCache, max_bytes: int = _MAX_BYTES) -> None:
        self._cache = cache
        self._max_bytes = max_bytes
        self._tls: ssl.SSLContext | None = None
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def acquire(
        self, source: RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Lease a directory with the file. Errors: as `SourceProvider.download`."""
        checksum = source.checksum
        if checksum and not (is_digest(checksum) and checksum.startswith("sha256:")):
            raise InvalidArgument(
                f"unsupported checksum {checksum[:100]!r}: must be sha256:<64 hex digits>"
            )
        key = f"http {compute_url_cache_key(source.url)}"
        async with self._locks.setdefault(key, asyncio.Lock()):
            cached = self._cache.find(key)
            if cached is None or not checksum or cached.digest != checksum:
                cached = await self._revalidate(key, source, cached, progress, authorization)
            _verify_checksum(cached.digest, source)
            return self._cache.acquire(key)

    async def _revalidate(
        self,
        key: str,
        source: RemoteFile,
        cached: SourceMetadata | None,
        progress: DownloadProgress,
        authorization: str,
    ) -> SourceMetadata:
        """Download the file, unless the server confirms that the cached copy is current."""
        timeout = aiohttp.ClientTimeout(
            total=None, sock_connect=_CONNECT_TIMEOUT_S, sock_read=_READ_TIMEOUT_S
        )
        session = aiohttp.ClientSession(
            timeout=timeout, auto_decompress=False, trust_env=False,
            headers={"User-Agent": "skep", "Accept-Encoding": "identity"},
        )  # fmt: skip
        with translate_errors(redact_credentials(source.url)):
            async with (
                session,
                await self._get(
                    session, source.url, _build_conditional_headers(cached), authorization
                ) as response,
            ):
                if response.status == HTTPStatus.NOT_MODIFIED and cached is not None:
                    return cached
                _check_status(source.url, response.status)
                return await self._receive(key, source, response, progress)

    async def _get(
        self,
        session: aiohttp.ClientSession,
        url: str,
        headers: Mapping[str, str],
        authorization: str,
    ) -> aiohttp.ClientResponse:
        """Send a GET and follow redirects. Only the original host receives the credentials.

        The proxy is selected again for each redirect.
        """
        target = url
        for _ in range(_MAX_REDIRECTS + 1):
            request_url, request_headers = exact_url(target), dict(headers)
            if authorization and _may_send_credentials(exact_url(url), request_url):
                request_url, request_headers["Authorization"] = (
                    request_url.with_user(None),
                    authorization,
                )
            response = await session.get(
                request_url,
                headers=request_headers,
                proxy=select_proxy(read_proxies(os.environ), target) or None,
                ssl=await self._get_tls_context() if request_url.scheme == "https" else True,
                allow_redirects=False,
            )
            if response.status not in _REDIRECT_STATUSES or "Location" not in response.headers:
                return response
            response.close()
            target = urljoin(target, response.headers["Location"])
        raise InvalidArgument(
            f"failed to download {redact_credentials(url)}: "
            f"stopped after {_MAX_REDIRECTS} redirects"
        )

    async def _get_tls_context(self) -> ssl.SSLContext:
        if self._tls is None:
            self._tls = await asyncio.to_thread(ssl.create_default_context)
            allow_partial_chain(self._tls)
        return self._tls

    async def _receive(
        self,
        key: str,
        source: RemoteFile,
        response: aiohttp.ClientResponse,
        progress: DownloadProgress,
    ) -> SourceMetadata:
        content_length = response.content_length
        if (content_length or 0) > self._max_bytes:
            raise _too_large_error(source.url, self._max_bytes)
        staging = await asyncio.to_thread(self._cache.create_staging)
        try:
            path = staging / "files" / _derive_file_name(source.url)
            stream = _HashingStream(response.content.iter_any())
            async with BlobFile.open(
                path, self._max_bytes, lambda size: progress(size, content_length or 0)
            ) as file:
                await file.append(stream.chunks())
            digest = f"sha256:{stream.hasher.hexdigest()}"
            _verify_checksum(digest, source)
            modified = response.headers.get("Last-Modified", "")
            await finish_in_thread(_set_mode_and_mtime, path, modified)
            metadata = SourceMetadata(
                key=key, kind=_SOURCE_KIND, description=redact_credentials(source.url),
                size=file.size, etag=response.headers.get("ETag", ""), modified=modified,
                digest=digest,
            )  # fmt: skip
            await self._cache.commit(staging, metadata)
        except BaseException:
            self._cache.discard_staging(staging)
            raise
        return metadata


class _HashingStream:
    """Hashes chunks as they pass through."""

    def __init__(self, chunks: AsyncIterator[bytes]) -> None:
        self._chunks = chunks
        self.hasher = hashlib.sha256()

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the chunks."""
        async for chunk in self._chunks:
            self.hasher.update(chunk)
            yield chunk


def _may_send_credentials(original: URL, target: URL) -> bool:
    """Return whether a redirect may get credentials: same origin, or an upgrade to HTTPS."""
    is_upgrade = (
        target.scheme == "https" and target.is_default_port() and original.is_default_port()
    )
    is_same_origin = (target.scheme, target.port) == (original.scheme, original.port)
    return target.host == original.host and (is_same_origin or is_upgrade)


def _build_conditional_headers(cached: SourceMetadata | None) -> Mapping[str, str]:
    """Return the headers that revalidate a cached file."""
    if cached is None:
        return {}
    headers = {"If-None-Match": cached.etag, "If-Modified-Since": cached.modified}
    return {name: value for name, value in headers.items() if value}


def _check_status(url: str, status: int) -> None:
    """Raise an error for any status but 200. Errors: NotFound, InvalidArgument, Unavailable."""
    if status == HTTPStatus.OK:
        return
    reason = HTTPStatus(status).phrase if status in set(HTTPStatus) else ""
    detail = f"invalid response status {status} {reason}".rstrip()
    message = f"failed to download {redact_credentials(url)}: {detail}"
    if status in {HTTPStatus.NOT_FOUND, HTTPStatus.GONE}:
        raise NotFound(message)
    error_type: type[SkepError] = (
        Unavailable if status >= HTTPStatus.INTERNAL_SERVER_ERROR else InvalidArgument
    )
    raise error_type(message)


def _verify_checksum(digest: str, source: RemoteFile) -> None:
    if source.checksum and digest != source.checksum:
        raise ChecksumMismatch(digest, source.checksum)


def _derive_file_name(url: str) -> str:
    """Return the name of a downloaded file: the last segment of its URL path."""
    name = unquote(urlsplit(url).path).rpartition("/")[2].replace("\0", "")
    return (
        name
        if name not in {"", ".", ".."} and len(os.fsencode(name)) <= _MAX_NAME_BYTES
        else _DEFAULT_FILE_NAME
    )


def _set_mode_and_mtime(path: Path, modified: str) -> None:
    path.chmod(_FILE_MODE)
    with suppress(ValueError, TypeError, OverflowError):
        mtime_ns = int(parsedate_to_datetime(modified).timestamp()) * _SECOND_NS
        os.utime(path, ns=(mtime_ns, mtime_ns))


def _too_large_error(url: str, limit: int) -> InvalidArgument:
    return InvalidArgument(f"{redact_credentials(url)} is larger than {limit >> 20} MiB")
