"""Download files for `ADD`, revalidating cached files with conditional requests."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import unquote, urlsplit
from weakref import WeakValueDictionary

from engine.builder.plan.git_url import compute_url_cache_key
from engine.builder.plan.steps import RemoteFile
from engine.builder.sources.provider import DownloadProgress, SourceLease
from engine.builder.sources.source_cache import SourceCache, SourceMetadata
from skep.api.errors import InvalidArgument
from skep.api.references import is_digest
from skep.api.url_credentials import redact_credentials
from skep.process.tasks import finish_in_thread
from skep.process.times import SECOND_NS
from skep.registry.download import BlobFile
from skep.registry.session import translate_errors
from skep.registry.url_client import UrlClient, check_status

if TYPE_CHECKING:
    import aiohttp

_SOURCE_KIND = "source.http"
_MAX_BYTES = 100 << 30
_DEFAULT_FILE_NAME = "__unnamed__"
_FILE_MODE = 0o600
_MAX_NAME_BYTES = 255  # NAME_MAX


class ChecksumMismatch(InvalidArgument):
    """The download does not match the checksum in the Dockerfile."""

    def __init__(self, actual: str, expected: str) -> None:
        super().__init__(f"digest mismatch {actual}: {expected}")


class HttpDownloader:
    """Downloads into the source cache; requests for the same URL are serialized."""

    def __init__(self, cache: SourceCache, max_bytes: int = _MAX_BYTES) -> None:
        self._cache = cache
        self._max_bytes = max_bytes
        self._client = UrlClient()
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
        with translate_errors(redact_credentials(source.url)):
            headers = _build_conditional_headers(cached)
            async with self._client.open(source.url, headers, authorization) as response:
                if response.status == HTTPStatus.NOT_MODIFIED and cached is not None:
                    return cached
                check_status(source.url, response)
                return await self._receive(key, source, response, progress)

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
            hasher = hashlib.sha256()
            async with BlobFile.open(
                path, self._max_bytes, lambda size: progress(size, content_length or 0)
            ) as file:
                await file.append(_hash_chunks(response.content.iter_any(), hasher))
            digest = f"sha256:{hasher.hexdigest()}"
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


async def _hash_chunks(chunks: AsyncIterator[bytes], hasher: hashlib._Hash) -> AsyncIterator[bytes]:
    """Yield the chunks, and update `hasher` with each."""
    async for chunk in chunks:
        hasher.update(chunk)
        yield chunk


def _build_conditional_headers(cached: SourceMetadata | None) -> Mapping[str, str]:
    """Return the headers that revalidate a cached file."""
    if cached is None:
        return {}
    headers = {"If-None-Match": cached.etag, "If-Modified-Since": cached.modified}
    return {name: value for name, value in headers.items() if value}


def _verify_checksum(digest: str, source: RemoteFile) -> None:
    if source.checksum and digest != source.checksum:
        raise ChecksumMismatch(digest, source.checksum)


def _derive_file_name(url: str) -> str:
    """Return the name of a downloaded file: the last segment of its URL path."""
    name = unquote(urlsplit(url).path).rpartition("/")[2].replace("\0", "")
    is_valid = name not in {"", ".", ".."} and len(os.fsencode(name)) <= _MAX_NAME_BYTES
    return name if is_valid else _DEFAULT_FILE_NAME


def _set_mode_and_mtime(path: Path, modified: str) -> None:
    path.chmod(_FILE_MODE)
    with suppress(ValueError, TypeError, OverflowError):
        mtime_ns = int(parsedate_to_datetime(modified).timestamp()) * SECOND_NS
        os.utime(path, ns=(mtime_ns, mtime_ns))


def _too_large_error(url: str, limit: int) -> InvalidArgument:
    return InvalidArgument(f"{redact_credentials(url)} is larger than {limit >> 20} MiB")
