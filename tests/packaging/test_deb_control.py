"""The Debian package's dependencies, which are all that `skep node add` installs with it."""

import re
from pathlib import Path

import pytest

CONTROL = Path(__file__).parents[2] / "packaging/deb/control"


@pytest.mark.parametrize("package", ["tini", "haproxy", "rsync", "restic", "openssh-client"])
def test_package_depends_on_the_programs_that_stacks_need(package):
    depends = re.search(r"^Depends: (.*)", CONTROL.read_text(), re.MULTILINE)[1]

    assert package in [entry.split()[0] for entry in depends.split(",")]
