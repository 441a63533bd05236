"""Upload blobs and manifests to a registry.

Source:  OCI distribution specification, "Push".
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import contextmanager, suppress
from http import HTTPStatus
from urllib.parse import quote, urljoin

import structlog

from skep.api.errors import Forbidden, SkepError
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.errors import (
    NoCredentials,
    RegistryRefused,
    RegistryUnreachable,
    TokenRequestDenied,
)
from skep.registry.core.retry import is_temporary
from skep.registry.port import BlobSource
from skep.registry.requests import RegistryRequest, RegistryRequests
from skep.registry.retry import with_retries

log = structlog.get_logger(__name__)

_MAX_ATTEMPTS = 5
_STALL_TIMEOUT_S = 60
_COMMIT_TIMEOUT_S = 300


class Uploader:
    """Implements the push methods of `Registry`."""

    def __init__(self, requests: RegistryRequests) -> None:
        self._requests = requests

    async def blob_size(
        self, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> int | None:
        """Return the size of a blob in the repository, None if it does not exist there.

        An error response also gives None: a user may be allowed to push, but not to read.
        """
        request = RegistryRequest(
            "HEAD", f"blobs/{digest}", _format_push_scope(reference), {HTTPStatus.OK}
        )
        with _translate_push_errors():
            try:
                async with self._requests.write(reference, request, auth) as response:
                    return response.content_length or 0
            except TokenRequestDenied:
                raise
            except (RegistryRefused, Forbidden) as error:
                log.debug("push.blob_not_seen", digest=digest, error=error.message)
                return None

    async def mount(
        self, reference: Reference, digest: str, origins: Sequence[str], auth: AuthConfig | None
    ) -> str:
        """Try a cross-repository blob mount from each repository in `origins`.

        Returns the repository that the blob was mounted from, or "" if every attempt failed.

        A failed mount is not an error: the source repository may have been deleted, or be private.
        """
        for origin in origins:
            scope = f"{_format_push_scope(reference)} repository:{origin}:pull"
            path = f"blobs/uploads/?mount={quote(digest)}&from={quote(origin, safe='')}"
            request = RegistryRequest(
                "POST", path, scope, {HTTPStatus.CREATED, HTTPStatus.ACCEPTED}
            )
            try:
                async with self._requests.write(reference, request, auth) as response:
                    if response.status == HTTPStatus.CREATED:
                        return origin
                    upload_url = _resolve_location(
                        response.headers.get("Location"), str(response.url)
                    )
            except SkepError as error:
                log.debug("push.not_mounted", digest=digest, origin=origin, error=error.message)
                continue
            await self._cancel_upload(reference, upload_url, auth)
        return ""

    async def upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        """Upload a blob; after a broken connection, retry from the start."""
        with _translate_push_errors():
            await with_retries(
                lambda: self._upload(reference, content, auth), _MAX_ATTEMPTS, is_temporary
            )

    async def put_manifest(
        self, reference: Reference, media_type: str, document: bytes, auth: AuthConfig | None
    ) -> None:
        """Upload a manifest under its digest, or under a tag."""
        request = RegistryRequest(
            "PUT",
            f"manifests/{reference.digest or reference.tag}",
            _format_push_scope(reference),
            {200, 201, 202},
            headers={"Content-Type": media_type},
            content=lambda: document,
        )

        async def put() -> None:
            async with self._requests.write(reference, request, auth):
                pass

        with _translate_push_errors():
            await with_retries(put, _MAX_ATTEMPTS, is_temporary)

    async def _upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        scope = _format_push_scope(reference)
        start_request = RegistryRequest("POST", "blobs/uploads/", scope, {202})
        async with self._requests.write(reference, start_request, auth) as response:
            upload_url = _resolve_location(response.headers.get("Location"), str(response.url))
        try:
            upload_url = await self._send_content(reference, upload_url, content, auth)
            digest, _ = content.descriptor()
            separator = "&" if "?" in upload_url else "?"
            url = f"{upload_url}{separator}digest={quote(digest)}"
            commit_request = RegistryRequest(
                "PUT", url, scope, {201, 204}, read_timeout_s=_COMMIT_TIMEOUT_S
            )
            async with self._requests.write(reference, commit_request, auth):
                pass
        except (SkepError, asyncio.CancelledError):
            await self._cancel_upload(reference, upload_url, auth)
            raise

    async def _send_content(
        self, reference: Reference, upload_url: str, content: BlobSource, auth: AuthConfig | None
    ) -> str:
        """PATCH the content, and return the next upload URL. Times out if the registry stalls."""
        try:
            async with asyncio.timeout(_STALL_TIMEOUT_S) as timeout:
                request = RegistryRequest(
                    "PATCH",
                    upload_url,
                    _format_push_scope(reference),
                    {202, 204},
                    headers={"Content-Type": "application/octet-stream"},
                    content=lambda: _extend_timeout(content.chunks(), timeout),
                    read_timeout_s=None,
                )
                async with self._requests.write(reference, request, auth) as response:
                    return _resolve_location(response.headers.get("Location"), upload_url)
        except TimeoutError as error:
            raise RegistryUnreachable(upload_url, "context deadline exceeded") from error

    async def _cancel_upload(
        self, reference: Reference, upload_url: str, auth: AuthConfig | None
    ) -> None:
        """Cancel an upload session, which the registry would otherwise keep for days."""
        request = RegistryRequest(
            "DELETE", upload_url, _format_push_scope(reference), {200, 202, 204}, read_timeout_s=5
        )
        try:
            async with self._requests.write(reference, request, auth):
                pass
        except SkepError as error:
            log.debug("push.abandoned_upload_stays", error=error.message)


def _format_push_scope(reference: Reference) -> str:
    return f"repository:{reference.path}:pull,push"


def _resolve_location(header: str | None, url: str) -> str:
    if not header:
        raise RegistryRefused(f'the registry sent no Location header for the upload: "{url}"')
    return urljoin(url, header)


async def _extend_timeout(
    chunks: AsyncIterator[bytes], timeout: asyncio.Timeout
) -> AsyncIterator[bytes]:
    """Yield the chunks; each chunk that is sent extends the timeout."""

    def extend(delay_s: float) -> None:
        # The HTTP client sends chunks from its own task, which may outlive the timeout block.
        with suppress(RuntimeError):
            timeout.reschedule(asyncio.get_running_loop().time() + delay_s)

    async for chunk in chunks:
        extend(_STALL_TIMEOUT_S)
        yield chunk
    extend(_COMMIT_TIMEOUT_S)


@contextmanager
def _translate_push_errors() -> Iterator[None]:
    """Report missing credentials with the same message as `docker push`, which omits the URL."""
    try:
        yield
    except NoCredentials as error:
        raise RegistryRefused("no basic auth credentials") from error
