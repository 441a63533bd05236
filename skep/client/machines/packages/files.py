"""Read Debian packages of Skep, on any system."""

from __future__ import annotations

import hashlib
import io
import shutil
import tarfile
import zlib
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from msgspec import Struct

from skep.api.errors import InvalidArgument
from skep.client.machines.core.package import PackageInfo, parse_control, parse_file_name

MAX_PACKAGE_BYTES: Final = 512 << 20
NO_PROOF: Final = "not verified"
_MAX_CONTROL_BYTES: Final = 1 << 20
_ARCHIVE_MAGIC: Final = b"!<arch>\n"
_MEMBER_HEADER_BYTES: Final = 60
_MAX_MEMBERS: Final = 16
_TIMEOUT_S: Final = 60.0


class Package(Struct, frozen=True):
    """A package in a local file.

    origin:  where it came from, for the user.
    proof:   how it was verified, for the user; "" for a build or a manager's copy.
    """

    info: PackageInfo
    path: Path
    sha256: str
    origin: str
    proof: str = ""

    def __str__(self) -> str:
        return f"{self.info}, from {self.origin}" + (f" ({self.proof})" if self.proof else "")


def read_package(path: Path, origin: str) -> Package:
    """Check that a file is a whole package of Skep, and identify it. Errors: InvalidArgument."""
    try:
        if not path.is_file():
            raise InvalidArgument(f"{origin} is not a file: name a package, a folder or an address")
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
        raise InvalidArgument(f"{origin} is not a Debian package: name a file such as skep_*.deb")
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
