"""Download a Debian package of Skep, or another file of a release."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final
from urllib.parse import SplitResult, unquote, urljoin, urlsplit

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, Unavailable
from skep.api.outbound.blocking import NoResponse, open_response
from skep.api.outbound.tls import create_client_context
from skep.client.machines.packages.files import MAX_PACKAGE_BYTES, NO_PROOF, Package, read_package

_CHUNK_BYTES: Final = 1 << 20
_TIMEOUT_S: Final = 60.0
_MAX_REDIRECTS: Final = 10
_REDIRECTS: Final = (301, 302, 303, 307, 308)
_MISSING: Final = (404, 410)
_RELEASE_HINT: Final = "a release's address ends with /VERSION/SHA256SUMS"


class MissingFile(Unavailable):
    """The server or the disk has answered that a file does not exist."""


def download_package(address: str, folder: Path) -> Package:
    """Download a package into an empty folder. The address may end with `#sha256=DIGEST`.

    Errors:  InvalidArgument, Unavailable.
    """
    url, sha256 = parse_address(address)
    try:
        return _download_package(url, sha256, folder)
    except (InvalidArgument, Unavailable) as error:
        if url.path.endswith(".deb"):
            raise
        raise type(error)(
            f"{_RELEASE_HINT}, and this one gives no package: {error.message}"
        ) from error


def _download_package(url: SplitResult, sha256: str, folder: Path) -> Package:
    if url.scheme == "http" and not sha256:
        raise InvalidArgument(
            "anybody on the way could replace a package that comes over plain http: "
            "use https, or add its checksum to the address, as #sha256=DIGEST"
        )
    origin = format_origin(url)
    name = unquote(url.path.rpartition("/")[2])
    path = folder / (name if re.fullmatch(r"skep_[\w.~]+\.deb", name) else "skep.deb")
    chunks = fetch_chunks(url, ("http", "https") if sha256 else ("https",))
    save_chunks(chunks, path, origin, sha256)
    proof = "checksum verified" if sha256 else NO_PROOF
    return replace(read_package(path, origin), proof=proof)


def parse_address(address: str) -> tuple[SplitResult, str]:
    """Split an address of --package from its checksum, which may be "". Errors: InvalidArgument."""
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
    return url._replace(fragment=""), url.fragment.removeprefix("sha256=").lower()


def format_origin(url: SplitResult) -> str:
    """Return an address for messages, without the query, which may hold a credential."""
    return f"{url.scheme}://{url.netloc}{url.path}"


def save_chunks(chunks: Iterable[bytes], path: Path, origin: str, sha256: str) -> None:
    """Write a package, and compare its checksum, if any. Errors: InvalidArgument, Unavailable."""
    digest = hashlib.sha256()
    try:
        with path.open("wb") as file:
            for chunk in chunks:
                digest.update(chunk)
                if file.tell() + len(chunk) > MAX_PACKAGE_BYTES:
                    raise InvalidArgument(f"{origin} is too large for a package of Skep")
                file.write(chunk)
    except OSError as error:
        raise Unavailable(f"cannot save {origin} in {path.parent}: {error.strerror}") from error
    if sha256 and digest.hexdigest() != sha256:
        raise InvalidArgument(
            f"{origin} has the checksum {digest.hexdigest()}, not {sha256}: "
            "the download is incomplete, or is another file"
        )


def fetch_chunks(url: SplitResult, schemes: tuple[str, ...]) -> Iterator[bytes]:
    """Yield the body at a URL, following only redirects to `schemes`.

    Errors:  MissingFile, Unavailable, InvalidArgument.
    """
    tls, address, origin = create_client_context(), url.geturl(), format_origin(url)
    try:
        for _ in range(_MAX_REDIRECTS + 1):
            with open_response(address, None, {}, tls=tls, timeout_s=_TIMEOUT_S) as response:
                if response.status == 200:
                    yield from iter(lambda: response.read(_CHUNK_BYTES), b"")
                    return
                location = response.headers.get("Location")
                if response.status not in _REDIRECTS or not location:
                    raise (MissingFile if response.status in _MISSING else Unavailable)(
                        f"cannot download {origin}: "
                        f"the server answered with status {response.status}"
                    )
                address = urljoin(address, location)
            if urlsplit(address).scheme not in schemes:
                advice = ": add the package's checksum to the address, as #sha256=DIGEST"
                raise InvalidArgument(
                    f"{origin} redirects to an address without https"
                    + ("" if "http" in schemes else advice)
                )
    except NoResponse as error:
        raise Unavailable(f"cannot download {origin}: {error}") from error
    raise Unavailable(f"cannot download {origin}: it redirects more than {_MAX_REDIRECTS} times")
