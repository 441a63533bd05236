"""Programs of earlier releases, out of the repository's history, and hosts that run them."""

from __future__ import annotations

import subprocess
import tomllib
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host

FIRST_RELEASE = "a8080a0"
SECOND_RELEASE = "8131e9b"
_REPOSITORY = Path(__file__).parents[3]


def unpack_release(commit: str, version: str, folder: Path) -> Path:
    """Lay a release into a folder, as if installed; skip where history lacks it."""
    archive = subprocess.run(
        ["git", "-C", str(_REPOSITORY), "archive", commit], capture_output=True, check=False
    )
    if archive.returncode != 0:
        pytest.skip(f"needs {commit} in the repository's history")
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive.stdout, check=True)
    name = tomllib.loads((folder / "pyproject.toml").read_text())["project"]["name"]
    about = folder / f"{name.replace('-', '_')}-{version}.dist-info"
    about.mkdir()
    (about / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
    return folder


@dataclass
class UpgradableHost(Host):
    """A host whose daemon runs from `program`, a folder; from this checkout without one."""

    program: Path | None = None

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line."""
        return ["env", "-C", str(self.program or _REPOSITORY), *super().daemon]

    def change_release(self, program: Path | None) -> None:
        """Stop the daemon in order, and start it from another program."""
        self.stop()
        self.program = program
        self.start()
