"""Download files for `ADD`, and ask again only for what is newer than the kept one."""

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
from api.trust import trust_as_named
from api.url_credentials import redact_credentials
from engine.adapters.registry.registry_download import BlobFile
from engine.adapters.registry.registry_session import translated
from engine.builder.plan.git_url import url_cache_key
from engine.builder.plan.steps import RemoteFile
from engine.builder.sources.provider import DownloadProgress, SourceLease
from engine.builder.sources.source_cache import SourceCache, SourceMetadata
from engine.core.images.proxies import proxy_for, read_proxies
from process.tasks import finish_in_thread

_KIND = "source.http"
_MAX_BYTES = 100 << 30
_CONNECT_S, _SILENCE_S = 15, 60
_UNNAMED = "__unnamed__"
_MODE = 0o600
_REDIRECTS = frozenset({301, 302, 303, 307, 308})
_MAX_REDIRECTS = 10
_SECOND_NS = 1_000_000_000


class ChecksumMismatch(InvalidArgument):
    """What was downloaded is something else than the Dockerfile says."""

    def __init__(self, found: str, wanted: str) -> None:
        super().__init__(f"digest mismatch {found}: {wanted}")


class HttpDownloader:
    """One request at a time for each address."""

    def __init__(self, kept: SourceCache, max_bytes: int = _MAX_BYTES) -> None:
        self._kept = kept
        self._max_bytes = max_bytes
        self._tls: ssl.SSLContext | None = None
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def lend(
        self, source: RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Lend a directory with the file. Errors: as `BuildSources.download`."""
        wanted = source.checksum
        if wanted and not (is_digest(wanted) and wanted.startswith("sha256:")):
            raise InvalidArgument(
                f"unsupported checksum {wanted[:100]!r}: it is sha256:<64 digits>"
            )
        key = f"http {url_cache_key(source.url)}"
        async with self._locks.setdefault(key, asyncio.Lock()):
            known = self._kept.find(key)
            if known is None or not wanted or known.digest != wanted:
                known = await self._renew(key, source, known, progress, authorization)
            _verify(known.digest, source)
            return self._kept.lend(key)

    async def _renew(
        self,
        key: str,
        source: RemoteFile,
        known: SourceMetadata | None,
        progress: DownloadProgress,
        authorization: str,
    ) -> SourceMetadata:
        """Ask the server for the file, unless it is the kept one still."""
        timeout = aiohttp.ClientTimeout(total=None, sock_connect=_CONNECT_S, sock_read=_SILENCE_S)
        session = aiohttp.ClientSession(
            timeout=timeout, auto_decompress=False, trust_env=False,
            headers={"User-Agent": "skep", "Accept-Encoding": "identity"},
        )  # fmt: skip
        with translated(redact_credentials(source.url)):
            async with (
                session,
                await self._get(session, source.url, _conditions(known), authorization) as answer,
            ):
                if answer.status == HTTPStatus.NOT_MODIFIED and known is not None:
                    return known
                _check(source.url, answer.status)
                return await self._receive(key, source, answer, progress)

    async def _get(
        self,
        session: aiohttp.ClientSession,
        url: str,
        headers: Mapping[str, str],
        authorization: str,
    ) -> aiohttp.ClientResponse:
        """Follow redirects, each through its own proxy; only the first host gets credentials."""
        target = url
        for _ in range(_MAX_REDIRECTS + 1):
            exact, sent = exact_url(target), dict(headers)
            if authorization and _may_authorize(exact_url(url), exact):
                exact, sent["Authorization"] = exact.with_user(None), authorization
            answer = await session.get(
                exact,
                headers=sent,
                proxy=proxy_for(read_proxies(os.environ), target) or None,
                ssl=await self._tls_context() if exact.scheme == "https" else True,
                allow_redirects=False,
            )
            if answer.status not in _REDIRECTS or "Location" not in answer.headers:
                return answer
            answer.close()
            target = urljoin(target, answer.headers["Location"])
        raise InvalidArgument(
            f"failed to download {redact_credentials(url)}: "
            f"stopped after {_MAX_REDIRECTS} redirects"
        )

    async def _tls_context(self) -> ssl.SSLContext:
        if self._tls is None:
            self._tls = await asyncio.to_thread(ssl.create_default_context)
            trust_as_named(self._tls)
        return self._tls

    async def _receive(
        self,
        key: str,
        source: RemoteFile,
        answer: aiohttp.ClientResponse,
        progress: DownloadProgress,
    ) -> SourceMetadata:
        expected = answer.content_length
        if (expected or 0) > self._max_bytes:
            raise _too_large(source.url, self._max_bytes)
        made = await asyncio.to_thread(self._kept.begin)
        try:
            path = made / "files" / _name(source.url)
            received = _Received(answer.content.iter_any())
            async with BlobFile.open(
                path, self._max_bytes, lambda size: progress(size, expected or 0)
            ) as file:
                await file.take(received.chunks())
            digest = f"sha256:{received.digest.hexdigest()}"
            _verify(digest, source)
            modified = answer.headers.get("Last-Modified", "")
            await finish_in_thread(_dress, path, modified)
            about = SourceMetadata(
                key=key, kind=_KIND, description=redact_credentials(source.url), size=file.size,
                etag=answer.headers.get("ETag", ""), modified=modified, digest=digest,
            )  # fmt: skip
            await self._kept.keep(made, about)
        except BaseException:
            self._kept.drop(made)
            raise
        return about


class _Received:
    """Chunks on their way to the disk, digested."""

    def __init__(self, chunks: AsyncIterator[bytes]) -> None:
        self._chunks = chunks
        self.digest = hashlib.sha256()

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield them."""
        async for chunk in self._chunks:
            self.digest.update(chunk)
            yield chunk


def _may_authorize(first: URL, target: URL) -> bool:
    """Return whether a redirect's target is the first server, or that host over default HTTPS."""
    is_upgrade = target.scheme == "https" and target.is_default_port() and first.is_default_port()
    is_same = (target.scheme, target.port) == (first.scheme, first.port)
    return target.host == first.host and (is_same or is_upgrade)


def _conditions(known: SourceMetadata | None) -> Mapping[str, str]:
    """Return headers by which a server need not send again what is kept."""
    if known is None:
        return {}
    found = {"If-None-Match": known.etag, "If-Modified-Since": known.modified}
    return {name: value for name, value in found.items() if value}


def _check(url: str, status: int) -> None:
    """Errors: NotFound, InvalidArgument, Unavailable."""
    if status == HTTPStatus.OK:
        return
    reason = HTTPStatus(status).phrase if status in set(HTTPStatus) else ""
    words = f"invalid response status {status} {reason}".rstrip()
    text = f"failed to download {redact_credentials(url)}: {words}"
    if status in {HTTPStatus.NOT_FOUND, HTTPStatus.GONE}:
        raise NotFound(text)
    kind: type[SkepError] = (
        Unavailable if status >= HTTPStatus.INTERNAL_SERVER_ERROR else InvalidArgument
    )
    raise kind(text)


def _verify(digest: str, source: RemoteFile) -> None:
    if source.checksum and digest != source.checksum:
        raise ChecksumMismatch(digest, source.checksum)


def _name(url: str) -> str:
    """Return the name that a file is added by: the last part of its address."""
    name = unquote(urlsplit(url).path).rpartition("/")[2].replace("\0", "")
    return name if name not in {"", ".", ".."} and len(os.fsencode(name)) <= 255 else _UNNAMED


def _dress(path: Path, modified: str) -> None:
    path.chmod(_MODE)
    with suppress(ValueError, TypeError, OverflowError):
        moment = int(parsedate_to_datetime(modified).timestamp()) * _SECOND_NS
        os.utime(path, ns=(moment, moment))


def _too_large(url: str, limit: int) -> InvalidArgument:
    return InvalidArgument(f"{redact_credentials(url)} is larger than {limit >> 20} MiB")
