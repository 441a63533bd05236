"""The build of a package in a clone."""

import tempfile

import pytest

from skep.api.errors import Internal
from skep.client.machines.packages.clone import Clone, build_package
from tests.fakes.debian_package import DEBIAN_12


def test_failed_build_shows_its_cause_its_log_and_its_command(tmp_path, monkeypatch):
    script = tmp_path / "packaging/deb/build.sh"
    script.parent.mkdir(parents=True)
    script.write_text("#!/bin/sh\nseq 50; echo '  ERROR: no setuptools' >&2; seq 30; exit 1\n")
    script.chmod(0o755)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))

    with pytest.raises(Internal) as caught:
        build_package(Clone(tmp_path, "0.4.0"), DEBIAN_12, tmp_path)

    (log,) = tmp_path.glob("*.log")
    lines = caught.value.message.splitlines()
    assert lines[1:4] == ["  ERROR: no setuptools", "...", "21"]
    assert (
        lines[-1] == f"The whole output is in {log}. To repeat the build: {script} debian12 amd64"
    )
    assert len(log.read_text().splitlines()) == 81
