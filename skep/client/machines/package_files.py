"""Read and download Debian packages of Skep, on any system."""

from __future__ import annotations

import hashlib
import io
import re
import shutil
import tarfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from http.client import HTTPException, HTTPMessage
from pathlib import Path
from typing import IO, BinaryIO, Final
from urllib.parse import SplitResult, unquote, urlsplit
from urllib.request import HTTPRedirectHandler, Request, build_opener

from msgspec import Struct

from skep.api.errors import InvalidArgument, Unavailable
from skep.client.machines.core.package import PackageInfo, parse_control, parse_file_name

MAX_PACKAGE_BYTES: Final = 512 << 20
_MAX_CONTROL_BYTES: Final = 1 << 20
_ARCHIVE_MAGIC: Final = b"!<arch>\n"
_MEMBER_HEADER_BYTES: Final = 60
_MAX_MEMBERS: Final = 16
_CHUNK_BYTES: Final = 1 << 20
_TIMEOUT_S: Final = 60.0


class Package(Struct, frozen=True):
    """A package in a local file. `origin` tells the user where it came from."""

    info: PackageInfo
    path: Path
    sha256: str
    origin: str

    def __str__(self) -> str:
        return f"{self.info}, from {self.origin}"


def read_package(path: Path, origin: str) -> Package:
    """Check that a file is a whole package of Skep, and identify it. Errors: InvalidArgument."""
    try:
        if not path.is_file():
            raise InvalidArgument(f"{origin} is no file: name a package, a folder or an address")
        with path.open("rb") as file:
            control = _read_control_archive(file, path.stat().st_size, origin)
            file.seek(0)
            sha256 = hashlib.file_digest(file, "sha256").hexdigest()
    except OSError as error:
        raise InvalidArgument(f"cannot read {origin}: {error.strerror}") from error
    fields = _unpack_fields(control) or _ask_dpkg_for_fields(path)
    # The machine checks the fields again, so a wrong file name does no harm.
    info = parse_control(fields) if fields else parse_file_name(path.name)
    if info is None:
        raise InvalidArgument(f"{origin} is a Debian package, but not one that Skep's build made")
    return Package(info, path, sha256, origin)


def _read_control_archive(file: BinaryIO, size: int, origin: str) -> bytes:
    """Walk through the members of an ar archive, and return the one with the control files."""
    if size > MAX_PACKAGE_BYTES or file.read(len(_ARCHIVE_MAGIC)) != _ARCHIVE_MAGIC:
        raise InvalidArgument(f"{origin} is no Debian package: name a file such as skep_*.deb")
    control = b""
    for _ in range(_MAX_MEMBERS):
        header = file.read(_MEMBER_HEADER_BYTES)
        length = header[48:58].strip()
        if not (header.endswith(b"`\n") and length.isdigit()):
            break
        end = file.tell() + int(length)
        if end > size:
            break
        if header.startswith(b"data.tar") and control:
            return control
        if header.startswith(b"control.tar"):
            control = file.read(min(int(length), _MAX_CONTROL_BYTES))
        file.seek(end + end % 2)
    raise InvalidArgument(f"{origin} is truncated or damaged: copy or build it again")


def _unpack_fields(archive: bytes) -> str:
    """Return the control fields; "" for zstd, which the packages up to 0.3.0 use."""
    errors = (tarfile.TarError, OSError, EOFError, zlib.error)
    with suppress(*errors), tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        while (member := tar.next()) is not None and member.offset < _MAX_CONTROL_BYTES:
            if member.name in ("control", "./control") and (file := tar.extractfile(member)):
                return file.read(_MAX_CONTROL_BYTES).decode(errors="replace")
    return ""


def _ask_dpkg_for_fields(path: Path) -> str:
    import subprocess  # noqa: PLC0415 - slow to import

    if program := shutil.which("dpkg-deb"):
        with suppress(OSError, subprocess.SubprocessError):
            command = [program, "--field", str(path.absolute())]
            result = subprocess.run(command, capture_output=True, timeout=_TIMEOUT_S, check=True)
            return result.stdout.decode(errors="replace")
    return ""


def download_package(address: str, folder: Path) -> Package:
    """Download a package into an empty folder. The address may end with `#sha256=DIGEST`.

    Errors:  InvalidArgument, Unavailable.
    """
    url, sha256 = _parse_address(address)
    origin = f"{url.scheme}://{url.netloc}{url.path}"  # a query may hold a credential
    name = unquote(url.path.rpartition("/")[2])
    path = folder / (name if re.fullmatch(r"skep_[\w.~]+\.deb", name) else "skep.deb")
    digest = hashlib.sha256()
    try:
        with path.open("wb") as file:
            for chunk in _fetch_chunks(url._replace(fragment="").geturl(), origin, sha256):
                digest.update(chunk)
                file.write(chunk)
    except (OSError, HTTPException) as error:
        raise Unavailable(f"cannot download {origin}: {_describe_error(error)}") from error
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


def _fetch_chunks(url: str, origin: str, sha256: str) -> Iterator[bytes]:
    schemes = ("http", "https") if sha256 else ("https",)
    with build_opener(_Redirects(schemes, origin)).open(url, timeout=_TIMEOUT_S) as response:
        size = 0
        while chunk := response.read(_CHUNK_BYTES):
            size += len(chunk)
            if size > MAX_PACKAGE_BYTES:
                raise InvalidArgument(f"{origin} is too large for a package of Skep")
            yield chunk


def _describe_error(error: Exception) -> str:
    return str(getattr(error, "reason", None) or getattr(error, "strerror", None) or error)


class _Redirects(HTTPRedirectHandler):
    """Follows only redirects to the given schemes."""

    def __init__(self, schemes: tuple[str, ...], origin: str) -> None:
        self._schemes, self._origin = schemes, origin

    def redirect_request(
        self, req: Request, fp: IO[bytes], code: int, msg: str, headers: HTTPMessage, newurl: str
    ) -> Request | None:
        if urlsplit(newurl).scheme not in self._schemes:
            raise InvalidArgument(
                f"{self._origin} redirects to an address without https: "
                "add the package's checksum to the address, as #sha256=DIGEST"
            )
        return super().redirect_request(req, fp, code, msg, headers, newurl)
