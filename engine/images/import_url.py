"""Download the tar of `docker import URL`."""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import replace
from urllib.parse import urlsplit

from engine.images.env import ImagesEnv
from engine.images.import_ import ImportSpec, import_image
from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.images.record import ImageRecord
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Internal, InvalidArgument, NotFound, SkepError
from skep.api.url_credentials import strip_credentials
from skep.registry.session import translate_errors
from skep.registry.url_client import UrlClient, check_status

_MAX_BYTES = 100 << 30
_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_QUERY = re.compile(r"[?#]\S*")  # the query of a signed URL contains its token


async def import_url(
    env: ImagesEnv,
    source: str,
    spec: ImportSpec,
    progress: ProgressOutput = NO_PROGRESS,
    max_bytes: int = _MAX_BYTES,
) -> ImageRecord:
    """Import a tar from a URL. Messages and the history omit its user, password and query.

    Errors:  as `import_image`; PermissionDenied, NotFound, Internal (the server fails).
    """
    url = _parse_source(source)
    if env.access is not UNRESTRICTED:
        env.access.check_download()
    public_url = _QUERY.sub("", strip_credentials(url))
    spec = replace(spec, message=spec.message or f"Imported from {public_url}")
    async with aclosing(_download(url, public_url, progress, max_bytes)) as chunks:
        return await import_image(env, chunks, spec)


def _parse_source(source: str) -> str:
    """Return the URL of `fromSrc`, whose scheme defaults to http. Errors: InvalidArgument."""
    url = source if "://" in source else f"http://{source}"
    try:
        parts = urlsplit(url)
        is_url = parts.scheme in {"http", "https"} and parts.hostname and parts.port != 0
    except ValueError:
        is_url = False
    if not is_url or not source.isprintable() or " " in source or _BAD_ESCAPE.search(source):
        # Omit the source from the message: a password in a malformed URL cannot be redacted.
        raise InvalidArgument("invalid source: it is neither - nor an http address")
    return url


async def _download(
    url: str, public_url: str, progress: ProgressOutput, max_bytes: int
) -> AsyncGenerator[bytes]:
    try:
        with translate_errors(public_url):
            async with UrlClient().open(url, {}) as response:
                check_status(public_url, response)
                progress.report_message(f"Downloading from {public_url}")
                received, total = 0, response.content_length or 0
                async for chunk in response.content.iter_any():
                    received += len(chunk)
                    if max(received, total) > max_bytes:
                        raise InvalidArgument(f"{public_url} is larger than {max_bytes} bytes")
                    progress.report_bytes("Importing", "", received, total)
                    yield chunk
    except NotFound:
        raise
    except SkepError as error:
        # Some errors from the HTTP library include the URL, so redact its query.
        error_type = InvalidArgument if isinstance(error, InvalidArgument) else Internal
        raise error_type(_QUERY.sub("", error.message)) from None
