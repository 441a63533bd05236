"""Unpack earlier releases from the Git history, and run hosts on them."""

from __future__ import annotations

import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host

FIRST_RELEASE = "a8080a0"
SECOND_RELEASE = "8131e9b"
THIRD_RELEASE = "f1612842"
RELEASES = {"0.1.0": FIRST_RELEASE, "0.2.0": SECOND_RELEASE, "0.3.0": THIRD_RELEASE}
_REPOSITORY = Path(__file__).parents[3]


def unpack_release(commit: str, version: str, directory: Path) -> Path:
    """Unpack a release into a directory as if installed; skip the test if the commit is missing."""
    archive = subprocess.run(
        ["git", "-C", str(_REPOSITORY), "archive", commit], capture_output=True, check=False
    )
    if archive.returncode != 0:
        pytest.skip(f"needs {commit} in the repository's history")
    subprocess.run(["tar", "-x", "-C", str(directory)], input=archive.stdout, check=True)
    name = tomllib.loads((directory / "pyproject.toml").read_text())["project"]["name"]
    dist_info = directory / f"{name.replace('-', '_')}-{version}.dist-info"
    dist_info.mkdir()
    (dist_info / "METADATA").write_text(
        f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n"
    )
    return directory


@dataclass
class UpgradableHost(Host):
    """A host whose daemon runs from the directory `program`, or from this checkout if None."""

    program: Path | None = None

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line."""
        return ["env", "-C", str(self.program or _REPOSITORY), *super().daemon]

    def change_release(self, program: Path | None) -> None:
        """Stop the daemon gracefully, and start it from another release."""
        self.stop()
        self.program = program
        self.start()
