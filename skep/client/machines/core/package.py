"""The identity of a Debian package of Skep, and the choice among several packages."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from skep.api.errors import InvalidArgument

SYSTEMS: Final = ("debian12", "debian13", "ubuntu24.04")
REVISION_FIELD: Final = "Skep-Revision"
_DEBIAN_VERSION: Final = re.compile(r"(\d{1,6}(?:\.\d{1,6}){2})~([a-z]+[0-9.]+)")
_FILE_NAME: Final = re.compile(r"skep_([^_]+)_([a-z0-9]+)\.deb")
_REVISION: Final = re.compile(r"[0-9a-z.+]{0,64}")


class Platform(Struct, frozen=True, order=True):
    """A system, such as debian12, and an architecture as dpkg names it, such as amd64."""

    system: str
    architecture: str

    def __str__(self) -> str:
        return f"{self.system} on {self.architecture}"


class Build(Struct, frozen=True):
    """A version of Skep, and the revision that it was built from.

    The revision is a short commit, followed by `+` and a digest if the clone had changes. It is ""
    if unknown, as in the packages up to 0.3.0.
    """

    version: str
    revision: str = ""

    def __str__(self) -> str:
        return f"{self.version} ({self.revision})" if self.revision else self.version

    def matches(self, other: Build) -> bool:
        """Return whether two builds are the same, as far as their revisions are known."""
        is_comparable = self.revision and other.revision
        return self == other if is_comparable else self.version == other.version


class PackageInfo(Struct, frozen=True):
    """The build in a package, and the platform that it runs on."""

    build: Build
    platform: Platform

    def __str__(self) -> str:
        return f"Skep {self.build} for {self.platform}"


def parse_version(version: str) -> tuple[int, ...]:
    """Return a version's numbers, for comparisons; () if it has none."""
    match = re.match(r"\d{1,6}(?:\.\d{1,6})*", version)
    return tuple(map(int, match[0].split("."))) if match else ()


def parse_control(text: str) -> PackageInfo | None:
    """Return the identity in a package's control fields; None if the package is not Skep's."""
    fields = dict(re.findall(r"^([\w-]+):[ \t]*(.*?)\s*?$", text, re.MULTILINE))
    if fields.get("Package") != "skep":
        return None
    return _parse_fields(
        fields.get("Version", ""), fields.get("Architecture", ""), fields.get(REVISION_FIELD, "")
    )


def parse_file_name(name: str) -> PackageInfo | None:
    """Return the identity in the name that the build gave a package; None for another name."""
    match = _FILE_NAME.fullmatch(name)
    return _parse_fields(match[1], match[2], "") if match else None


def _parse_fields(debian_version: str, architecture: str, revision: str) -> PackageInfo | None:
    match = _DEBIAN_VERSION.fullmatch(debian_version)
    if not (match and architecture.isalnum() and _REVISION.fullmatch(revision)):
        return None
    return PackageInfo(Build(match[1], revision), Platform(match[2], architecture))


def select_package(offers: Sequence[PackageInfo], platform: Platform, wanted: Build) -> PackageInfo:
    """Return the offer with the wanted version for a platform, if possible of that revision.

    Errors:  InvalidArgument if there is none, or if several revisions remain.
    """
    matches = {
        offer
        for offer in offers
        if offer.platform == platform and offer.build.version == wanted.version
    }
    matches = {offer for offer in matches if offer.build == wanted} or matches
    if not matches:
        raise InvalidArgument(
            f"--package has no Skep {wanted.version} for {platform}, only "
            f"{', '.join(sorted(set(map(str, offers))))}: add that package, which "
            f"`{format_build_command(platform)}` builds in a clone of that version"
        )
    if len(matches) > 1:
        raise InvalidArgument(
            f"--package has several builds for {platform}: "
            f"{', '.join(sorted(str(offer.build) for offer in matches))}; name the file of one"
        )
    return matches.pop()


def format_build_command(platform: Platform) -> str:
    """Return the command that builds the package for a platform by hand."""
    return f"make deb FOR={platform.system} ARCH={platform.architecture}"
