"""Packages in files."""

import pytest

from skep.api.errors import InvalidArgument
from skep.client.machines.packages.files import read_package
from tests.fakes.debian_package import pack_package

CONTENT = pack_package()


def read(folder, content, name="x.deb"):
    (folder / name).write_bytes(content)
    return read_package(folder / name, name)


def test_package_is_identified_by_its_fields_and_not_by_its_name(tmp_path):
    package = read(tmp_path, CONTENT, "skep_9.9.9~debian13_arm64.deb")

    assert str(package.info) == "Skep 0.4.0 (bbbbbbb) for debian12 on amd64"


def test_package_whose_fields_cannot_be_unpacked_is_identified_by_its_name(tmp_path):
    package = read(tmp_path, pack_package(control=b"zstd"), "skep_0.3.0~debian13_arm64.deb")

    assert str(package.info) == "Skep 0.3.0 for debian13 on arm64"


def test_every_truncation_is_refused(tmp_path):
    for size in range(0, len(CONTENT), 7):
        with pytest.raises(InvalidArgument, match=r"truncated|not a Debian package"):
            read(tmp_path, CONTENT[:size])
