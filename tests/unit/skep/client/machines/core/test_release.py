"""The list of a release's checksums."""

import pytest

from skep.api.errors import InvalidArgument
from skep.client.machines.core.release import ListedFile, Manifest, parse_manifest
from tests.fakes.debian_package import DEBIAN_12

SHA256 = "a" * 64
DEB = "skep_0.6.0~debian12_amd64.deb"


def format_list(*names):
    return "".join(f"{SHA256}  {name}\n" for name in names).encode()


@pytest.mark.parametrize("line", [f"{SHA256}  {DEB}\n", f"{SHA256} *{DEB}\r\n"])
def test_only_the_debian_packages_are_taken(line):
    checksums = format_list("NOTES.md", f"../{DEB}", "skep-0.6.0.tgz") + line.encode()

    manifest = parse_manifest(checksums, "0.6.0", "the list")

    assert manifest == Manifest("0.6.0", {DEBIAN_12: ListedFile(DEB, SHA256)})


@pytest.mark.parametrize(
    "checksums",
    [b"", b"<html>\xff", format_list("NOTES.md"), format_list(DEB, DEB.replace("6", "7", 1))],
)
def test_list_without_the_packages_of_one_version_is_refused(checksums):
    with pytest.raises(InvalidArgument, match="the list"):
        parse_manifest(checksums, "latest", "the list")
