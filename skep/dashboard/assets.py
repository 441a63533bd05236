"""Serve the dashboard's static files, which the web build writes to static/."""

from __future__ import annotations

import gzip
import re
from functools import lru_cache
from pathlib import Path
from typing import Final

from skep.api.errors import NotFound
from skep.dashboard.core.guards import RequestHeaders
from skep.dashboard.core.responses import SECURITY_HEADERS, DashboardResponse
from skep.dashboard.core.routes import ROOT

STATIC_DIR: Final = Path(__file__).with_name("static")

_CONTENT_TYPES: Final = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
    ".txt": "text/plain; charset=utf-8",
}
_ASSET = re.compile(r"assets/[\w-][\w.-]{0,100}\.(css|js|svg)", re.ASCII)
_ACCEPTS_GZIP = re.compile(r"\bgzip\b(?!\s*;\s*q=0(\.0*)?\s*(,|$))")


def load_file(
    path: str, headers: RequestHeaders, directory: Path = STATIC_DIR
) -> DashboardResponse:
    """Return the response of `Route.FILE`: an asset, the licenses, or else index.html.

    This reads the disk, so an event loop calls it in a thread.
    Errors:  NotFound.
    """
    name = path.removeprefix(ROOT)
    is_asset = name.startswith("assets/")
    if is_asset and not _ASSET.fullmatch(name):
        raise NotFound("the dashboard has no such file")
    file = directory / (name if is_asset or name == "LICENSES.txt" else "index.html")
    should_compress = bool(_ACCEPTS_GZIP.search(headers.get("accept-encoding", "")))
    try:
        # Read on each request, since an upgrade or a build may replace the files at runtime.
        body = _compress_asset(file) if is_asset and should_compress else file.read_bytes()
    except OSError as error:
        raise NotFound(f"the dashboard has no file {file.name}") from error
    fields = [
        ("Content-Type", _CONTENT_TYPES[file.suffix]),
        ("Cache-Control", "max-age=31536000, immutable" if is_asset else "no-cache"),
        ("Vary", "Accept-Encoding"),
    ]
    if is_asset and should_compress:
        fields.append(("Content-Encoding", "gzip"))
    return DashboardResponse(200, (*SECURITY_HEADERS, *fields), body)


@lru_cache(maxsize=64)  # safe to cache: asset names contain a content hash
def _compress_asset(file: Path) -> bytes:
    return gzip.compress(file.read_bytes(), compresslevel=6, mtime=0)
