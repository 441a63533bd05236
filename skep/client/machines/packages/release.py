"""Take verified packages from a release, at an address or in a folder.

The chain of trust: the key in this program, the signature of SHA256SUMS, the package's checksum
in that list, and the version and platform in the package's own fields.
"""

from __future__ import annotations

import hashlib
import posixpath
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final, Protocol
from urllib.parse import SplitResult, urlsplit

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, NotFound, Unavailable
from skep.client.machines.core.package import Platform
from skep.client.machines.core.release import (
    CHECKSUMS_FILE,
    SIGNATURE_FILE,
    Manifest,
    is_version,
    parse_manifest,
)
from skep.client.machines.packages.download import (
    MissingFile,
    fetch_chunks,
    format_origin,
    parse_address,
    save_chunks,
)
from skep.client.machines.packages.files import Package, read_package
from skep.client.machines.packages.signature import Publisher, read_publisher, verify_signature
from skep.client.output.terminal import print_error, print_warning

_MAX_LIST_BYTES: Final = 1 << 20
_CHUNK_BYTES: Final = 1 << 20
# A folder of other packages may have files with the same names, but not these contents.
_MARK_BY_FILE: Final = {CHECKSUMS_FILE: b" skep_client-", SIGNATURE_FILE: b"BEGIN SSH SIGNATURE"}


class Location(Protocol):
    """The folder of one release, on this computer or on a server."""

    @property
    def name(self) -> str:
        """The folder's own name."""

    def describe(self, file_name: str) -> str:
        """Return a file's path or address, without credentials."""

    def read(self, file_name: str) -> Iterator[bytes]:
        """Yield a file's content. Errors: MissingFile, Unavailable."""


@dataclass(frozen=True)
class _LocalFolder:
    path: Path

    @property
    def name(self) -> str:
        return self.path.absolute().name

    def describe(self, file_name: str) -> str:
        return str(self.path / file_name)

    def read(self, file_name: str) -> Iterator[bytes]:
        path = self.path / file_name
        try:
            if not path.is_file():
                raise MissingFile(f"{path} is missing")
            with path.open("rb") as file:
                yield from iter(lambda: file.read(_CHUNK_BYTES), b"")
        except OSError as error:
            raise Unavailable(f"cannot read {path}: {error.strerror}") from error


@dataclass(frozen=True)
class _RemoteFolder:
    url: SplitResult

    @property
    def name(self) -> str:
        return posixpath.basename(self.url.path)

    def describe(self, file_name: str) -> str:
        return f"{format_origin(self.url)}/{file_name}"

    def read(self, file_name: str) -> Iterator[bytes]:
        # Every file is verified, so plain http does no harm.
        url = self.url._replace(path=f"{self.url.path}/{file_name}")
        return fetch_chunks(url, ("http", "https"))


class Release:
    """One release, which is read when it is first needed.

    sha256:  the user's checksum of SHA256SUMS, which replaces the signature.
    """

    def __init__(self, location: Location, sha256: str = "") -> None:
        self._location = location
        self._sha256 = sha256
        self._proof = ""

    def __str__(self) -> str:
        return self._location.describe(CHECKSUMS_FILE)

    @property
    def version(self) -> str:
        """The version. A folder's name saves reading a release that is not needed."""
        return self._location.name if is_version(self._location.name) else self.manifest.version

    @cached_property
    def manifest(self) -> Manifest:
        """The verified list of packages.

        Errors:  NotFound if there is no release; Unavailable if that is unknown; InvalidArgument.
        """
        try:
            checksums = self._read_list(CHECKSUMS_FILE)
        except MissingFile as error:
            raise NotFound(f"there is no release at {self}") from error
        self._proof = self._verify(checksums)
        return parse_manifest(checksums, self._location.name, str(self))

    def fetch_package(self, platform: Platform, folder: Path) -> Package:
        """Copy a platform's package into an empty folder, and verify it. Errors: as `manifest`."""
        if (file := self.manifest.packages.get(platform)) is None:
            raise NotFound(
                f"the release at {self} has no package for {platform}, only for "
                f"{', '.join(map(str, sorted(self.manifest.packages)))}"
            )
        origin, path = self._location.describe(file.name), folder / file.name
        print_error(f"Fetching {origin}")
        save_chunks(self._location.read(file.name), path, origin, file.sha256)
        package = read_package(path, origin)
        if (package.info.build.version, package.info.platform) != (self.version, platform):
            raise InvalidArgument(f"{origin} has {package.info}, which is not what its name says")
        return replace(package, proof=self._proof)

    def _verify(self, checksums: bytes) -> str:
        """Check the list of checksums; return the proof, in the plan's words."""
        if self._sha256:
            if (sha256 := hashlib.sha256(checksums).hexdigest()) != self._sha256:
                raise InvalidArgument(f"{self} has the checksum {sha256}, not {self._sha256}")
            return "checksum verified"
        if publisher := read_publisher():
            try:
                signature = self._read_list(SIGNATURE_FILE)
            except MissingFile as error:
                raise InvalidArgument(f"{self} has no signature: {error.message}") from error
            verify_signature(checksums, signature, publisher.key, str(self))
            return "signature verified"
        reason = f"this command is not from a release, so it has no key to verify {self}"
        if not isinstance(self._location, _LocalFolder):
            raise InvalidArgument(
                f"{reason}: install the release's client, or add that file's checksum to the "
                "address, as #sha256=DIGEST"
            )
        print_warning(f"{reason}; it only compares the checksums")
        return "signature not verified"

    def _read_list(self, file_name: str) -> bytes:
        content = b""
        for chunk in self._location.read(file_name):
            content += chunk
            if len(content) > _MAX_LIST_BYTES:
                origin = self._location.describe(file_name)
                raise InvalidArgument(f"{origin} is too large for a file of Skep's release")
        return content


def locate_published_release(publisher: Publisher, version: str) -> Release:
    """Return the release of a version at the publisher's address."""
    url = urlsplit(publisher.address)
    return Release(_RemoteFolder(url._replace(path=f"{url.path.rstrip('/')}/{version}")))


def list_releases(source: str) -> list[Release]:
    """Return the releases in a value of --package; none if it names plain packages.

    Only its form tells a release's address from a package's. If the answer did, a server could
    avoid the verification. Errors: InvalidArgument.
    """
    if "://" in source:
        url, sha256 = parse_address(source)
        folder, _, name = url.path.rpartition("/")
        location = _RemoteFolder(url._replace(path=folder))
        return [Release(location, sha256)] if name == CHECKSUMS_FILE else []
    path = Path(source).expanduser()
    if path.name == CHECKSUMS_FILE:
        return [Release(_LocalFolder(path.parent))]
    if source and _is_release_folder(path):
        return [Release(_LocalFolder(path))]
    if not source or any(path.glob("skep*.deb")):
        return []
    return [Release(_LocalFolder(x)) for x in sorted(path.glob("*/")) if is_version(x.name)]


def _is_release_folder(path: Path) -> bool:
    for name, mark in _MARK_BY_FILE.items():
        with suppress(Unavailable):
            if mark in next(_LocalFolder(path).read(name), b""):
                return True
    return False
