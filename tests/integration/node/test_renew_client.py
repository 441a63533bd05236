"""The upgrade guide's first step, on a laptop that has a release's `skep` command and no node."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from skep.process.version import installed_version
from tests.integration.cluster.releases import OFFLINE_PIP, RELEASES, create_environment
from tests.integration.node.clones import create_clone, run_git
from tests.manual.pages import example
from tests.suite.namespaces import machine_network

pytestmark = pytest.mark.timeout(600)  # pip builds Skep several times


@dataclass
class Laptop:
    """A home directory with a clone that is one commit behind its origin."""

    home: Path
    version: str

    def __post_init__(self) -> None:
        self.clone = create_clone(self.version, self.home / "skep")
        run_git(self.clone, "reset", "-q", "--hard", "old")
        (self.home / "bin").mkdir()

    def run(self, commands: str, exit_code: int = 0, **variables: str) -> str:
        """Run commands in the clone; return their output and errors."""
        result = subprocess.run(
            ["bash", "-ec", commands],
            cwd=self.clone,
            env={
                **os.environ,
                "PATH": f"{self.home / 'bin'}:{os.environ['PATH']}",
                "SKEP_SOCKET": str(self.home / "skep.sock"),
                **variables,
            },
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
        )  # fmt: skip
        assert result.returncode == exit_code, result.stdout
        return result.stdout

    def install_in_clone(self) -> None:
        create_environment(self.clone / ".venv")
        self.run("packaging/environment.sh run", **OFFLINE_PIP)
        (self.home / "bin/skep").symlink_to(self.clone / ".venv/bin/skep")

    def check_renewed(self) -> None:
        assert installed_version() in self.run("cd ..; skep --version")
        assert "--ssh-user" in self.run("cd ..; skep cluster upgrade --help")


# The script of 0.1.0 has the same entry point as that of 0.2.0.
@pytest.mark.parametrize("version", [version for version in RELEASES if version != "0.1.0"])
def test_make_upgrade_renews_the_command_of_a_clone(version: str, tmp_path: Path) -> None:
    laptop = Laptop(tmp_path, version)
    laptop.install_in_clone()
    assert version in laptop.run("skep --version")
    laptop.run("git pull")
    if version in ("0.2.0", "0.3.0"):  # their environments lack the package `skep`
        assert laptop.run("skep cluster upgrade", exit_code=1) == (
            "skep: this command was installed before the last `git pull`. "
            f"Run `make upgrade` in {laptop.clone}\n"
        )

    output = laptop.run(example("upgrade.md", "clone"), **OFFLINE_PIP)

    assert "No node runs on this machine." in output
    assert "system packages" not in output
    assert "another installation" not in output
    laptop.check_renewed()


def test_make_upgrade_fails_for_a_stopped_node_and_goes_back_without_one(tmp_path: Path) -> None:
    laptop = Laptop(tmp_path, "0.3.0")
    laptop.install_in_clone()
    (tmp_path / "skep.sock").touch()

    assert "No node answers" in laptop.run("git pull; make upgrade", exit_code=2, **OFFLINE_PIP)
    laptop.check_renewed()

    (tmp_path / "skep.sock").unlink()
    laptop.run("make upgrade TO=old", **OFFLINE_PIP)
    assert "0.3.0" in laptop.run("skep --version")


@pytest.mark.soak  # pipx fetches and installs all libraries
@pytest.mark.skipif(not shutil.which("pipx"), reason="needs pipx")
def test_pipx_renews_its_command(tmp_path: Path) -> None:
    laptop = Laptop(tmp_path, "0.3.0")
    pipx = {
        "PIPX_HOME": str(tmp_path / "pipx"),
        "PIPX_BIN_DIR": str(tmp_path / "bin"),
        "PIPX_DEFAULT_PYTHON": sys.executable,
        "PIP_CONSTRAINT": str(laptop.clone / "constraints.txt"),
        "PIP_COMPILE": "0",
    }
    with machine_network():
        laptop.run("pipx install .", **pipx)
        assert "unknown command" in laptop.run("skep cluster upgrade --help", exit_code=2)

        laptop.run(example("upgrade.md", "pipx"), **pipx)

    laptop.check_renewed()
