"""Download a Debian package of Skep from an address."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import SplitResult, unquote, urljoin, urlsplit

from skep.api.errors import InvalidArgument, Unavailable
from skep.api.outbound.blocking import NoResponse, open_response
from skep.api.outbound.tls import create_client_context
from skep.client.machines.packages.files import MAX_PACKAGE_BYTES, Package, read_package

_CHUNK_BYTES: Final = 1 << 20
_TIMEOUT_S: Final = 60.0
_MAX_REDIRECTS: Final = 10
_REDIRECTS: Final = (301, 302, 303, 307, 308)


def download_package(address: str, folder: Path) -> Package:
    """Download a package into an empty folder. The address may end with `#sha256=DIGEST`.

    Errors:  InvalidArgument, Unavailable.
    """
    url, sha256 = _parse_address(address)
    origin = f"{url.scheme}://{url.netloc}{url.path}"  # a query may hold a credential
    name = unquote(url.path.rpartition("/")[2])
    path = folder / (name if re.fullmatch(r"skep_[\w.~]+\.deb", name) else "skep.deb")
    digest = hashlib.sha256()
    schemes = ("http", "https") if sha256 else ("https",)
    try:
        with path.open("wb") as file:
            for chunk in _fetch_chunks(url._replace(fragment="").geturl(), origin, schemes):
                digest.update(chunk)
                if file.tell() + len(chunk) > MAX_PACKAGE_BYTES:
                    raise InvalidArgument(f"{origin} is too large for a package of Skep")
                file.write(chunk)
    except NoResponse as error:
        raise Unavailable(f"cannot download {origin}: {error}") from error
    except OSError as error:
        raise Unavailable(f"cannot save {origin} in {folder}: {error.strerror}") from error
    if sha256 and digest.hexdigest() != sha256:
        raise InvalidArgument(
            f"{origin} has the checksum {digest.hexdigest()}, not {sha256}: "
            "the download is incomplete, or is another file"
        )
    return read_package(path, origin)


def _parse_address(address: str) -> tuple[SplitResult, str]:
    try:
        url = urlsplit(address)
        is_valid = url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or not re.fullmatch(r"[!-~]+", address):
        raise InvalidArgument("an address of --package has the form https://HOST/PATH")
    if "@" in url.netloc:
        raise InvalidArgument("an address of --package takes no password: download the file first")
    if not re.fullmatch(r"(sha256=[0-9a-fA-F]{64})?", url.fragment):
        raise InvalidArgument("a checksum of --package has the form #sha256= with 64 hex digits")
    if url.scheme == "http" and not url.fragment:
        raise InvalidArgument(
            "anybody on the way could replace a package that comes over plain http: "
            "use https, or add its checksum to the address, as #sha256=DIGEST"
        )
    return url, url.fragment.removeprefix("sha256=").lower()


def _fetch_chunks(url: str, origin: str, schemes: tuple[str, ...]) -> Iterator[bytes]:
    """Yield the body at a URL, following only redirects to `schemes`. Errors: NoResponse."""
    tls = create_client_context()
    for _ in range(_MAX_REDIRECTS + 1):
        with open_response(url, None, {}, tls=tls, timeout_s=_TIMEOUT_S) as response:
            if response.status == 200:
                yield from iter(lambda: response.read(_CHUNK_BYTES), b"")
                return
            location = response.headers.get("Location")
            if response.status not in _REDIRECTS or not location:
                raise NoResponse(f"the server answered with status {response.status}")
            url = urljoin(url, location)
        if urlsplit(url).scheme not in schemes:
            raise InvalidArgument(
                f"{origin} redirects to an address without https: "
                "add the package's checksum to the address, as #sha256=DIGEST"
            )
    raise NoResponse(f"it redirects more than {_MAX_REDIRECTS} times")
