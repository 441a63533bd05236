"""Fetch a Sigstore instance's trusted root via TUF, and cache it. Runs in the child process.

The repository is queried at most hourly. While it is unreachable, the cached root stays in use
until any of the signed metadata files expires.
"""

from __future__ import annotations

import fcntl
import hashlib
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import Struct
from msgspec.structs import replace
from sigstore._internal.tuf import DEFAULT_TUF_URL
from sigstore._utils import read_embedded
from tuf.api.exceptions import DownloadError, DownloadHTTPError, RepositoryError
from tuf.api.metadata import Metadata
from tuf.ngclient.fetcher import FetcherInterface
from tuf.ngclient.updater import Updater

from skep.api.outbound.requests_session import create_session, describe_root_cause
from skep.api.outbound.timeouts import TUF_TIMEOUT_S
from skep.api.outbound.tls import create_client_context
from skep.api.types.distribution.trust import SigstoreInstance
from skep.signatures.core.errors import VerificationUnavailable

_TARGET = "trusted_root.json"
_REFRESH_INTERVAL_S = 3600
_CHUNK_BYTES = 64 << 10


class _CachedRoot(Struct, frozen=True, kw_only=True):
    text: str
    asked_s: float  # when the repository was last queried, successfully or not
    expires_s: float


class _Fetcher(FetcherInterface):
    """Fetches files for the TUF updater, which enforces size limits and verifies them."""

    def __init__(self) -> None:
        self._session = create_session(create_client_context())

    def _fetch(self, url: str) -> Iterator[bytes]:
        try:
            with self._session.get(url, stream=True, timeout=TUF_TIMEOUT_S) as response:
                if not response.ok:
                    status = response.status_code
                    raise DownloadHTTPError(f"the response has status {status}", status)
                yield from response.iter_content(_CHUNK_BYTES)
        except OSError as error:
            raise DownloadError(describe_root_cause(error)) from error


def fetch_trusted_root(
    instance: SigstoreInstance, cache_dir: Path, now_s: float
) -> tuple[str, str]:
    """Return the text of the trusted root, and a warning if it could not be refreshed.

    Errors:  VerificationUnavailable; OSError.
    """
    mirror = instance.TUFMirror or DEFAULT_TUF_URL
    bootstrap_root = instance.TUFRoot.encode() or read_embedded("root.json", DEFAULT_TUF_URL)
    # Metadata that was trusted under one bootstrap root must not be used under another.
    directory = cache_dir / hashlib.sha256(f"{mirror} {instance.TUFRoot}".encode()).hexdigest()[:32]
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    cache_file = directory / "cache.json"
    with (directory / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        cached = _read_cache(cache_file, now_s)
        if cached and 0 <= now_s - cached.asked_s < _REFRESH_INTERVAL_S:
            return cached.text, ""
        warning = ""
        try:
            cached = _refresh(mirror, bootstrap_root, directory, now_s)
        except (DownloadError, RepositoryError) as error:
            warning = f"cannot get Sigstore's trusted root from {mirror}: {error}"
            if cached is None:
                raise VerificationUnavailable(warning) from error
        cache_file.write_bytes(msgspec.json.encode(replace(cached, asked_s=now_s)))
        return cached.text, warning


def _read_cache(path: Path, now_s: float) -> _CachedRoot | None:
    """Return the cached root, unless it is missing, incomplete or expired."""
    try:
        cached = msgspec.json.decode(path.read_bytes(), type=_CachedRoot)
    except (FileNotFoundError, ValueError, msgspec.MsgspecError):
        return None
    return cached if now_s < cached.expires_s else None


def _refresh(mirror: str, bootstrap_root: bytes, directory: Path, now_s: float) -> _CachedRoot:
    updater = Updater(
        metadata_dir=str(directory),
        metadata_base_url=mirror,
        target_base_url=f"{mirror}/targets/",
        fetcher=_Fetcher(),
        bootstrap=bootstrap_root,
    )
    if (target := updater.get_targetinfo(_TARGET)) is None:
        raise RepositoryError(f"the repository has no {_TARGET}")
    path = directory / "target.json"
    if updater.find_cached_target(target, str(path)) is None:
        updater.download_target(target, str(path))
    expiries = [
        Metadata.from_file(str(directory / f"{role}.json")).signed.expires.timestamp()
        for role in ("root", "timestamp", "snapshot", "targets")
    ]
    return _CachedRoot(text=path.read_text("utf-8"), asked_s=now_s, expires_s=min(expiries))
