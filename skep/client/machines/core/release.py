"""The list of checksums that a release signs, and the packages that it names."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.errors import InvalidArgument
from skep.client.machines.core.package import Platform, parse_file_name

CHECKSUMS_FILE: Final = "SHA256SUMS"
SIGNATURE_FILE: Final = "SHA256SUMS.sig"
_LINE: Final = re.compile(r"([0-9a-f]{64}) [ *](.+)")
_PLAIN_NAME: Final = re.compile(r"[\w.~]+", re.ASCII)
_VERSION: Final = re.compile(r"\d{1,6}(?:\.\d{1,6}){2}", re.ASCII)


class ListedFile(Struct, frozen=True):
    """A file of a release."""

    name: str
    sha256: str


class Manifest(Struct, frozen=True):
    """The version of a release, and its Debian package for each platform."""

    version: str
    packages: Mapping[Platform, ListedFile]


def is_version(name: str) -> bool:
    """Return whether a folder has the name of a release."""
    return bool(_VERSION.fullmatch(name))


def parse_manifest(checksums: bytes, folder_name: str, origin: str) -> Manifest:
    """Read the output of sha256sum. Errors: InvalidArgument.

    An older release is validly signed too, so a folder that is named for a version must hold it.
    """
    packages, versions = {}, set()
    for line in checksums.decode(errors="replace").splitlines():
        if not (match := _LINE.fullmatch(line)):
            raise InvalidArgument(f"{origin} is not a list of checksums")
        if _PLAIN_NAME.fullmatch(match[2]) and (info := parse_file_name(match[2])):
            packages[info.platform] = ListedFile(match[2], match[1])
            versions.add(info.build.version)
    if len(versions) != 1:
        raise InvalidArgument(f"{origin} must list the Debian packages of one version of Skep")
    version = versions.pop()
    if is_version(folder_name) and folder_name != version:
        raise InvalidArgument(f"{origin} lists the packages of Skep {version}, not {folder_name}")
    return Manifest(version, packages)
