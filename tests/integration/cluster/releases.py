"""Unpack earlier releases from the Git history, and run hosts on them."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.support.programs import require_program
from tests.support.source_packages import PACKAGES

FIRST_RELEASE = "a8080a0"
SECOND_RELEASE = "8131e9b"
THIRD_RELEASE = "f1612842"
FOURTH_RELEASE = "6e62e7b70"
FIFTH_RELEASE = "834e5ac34"
RELEASES = {
    "0.1.0": FIRST_RELEASE,
    "0.2.0": SECOND_RELEASE,
    "0.3.0": THIRD_RELEASE,
    "0.4.0": FOURTH_RELEASE,
    "0.5.0": FIFTH_RELEASE,
}
OFFLINE_PIP = {"PIP_NO_DEPS": "1", "PIP_NO_INDEX": "1", "PIP_NO_BUILD_ISOLATION": "0"}
"""Makes pip install only Skep, with the setuptools that is there (0 turns the isolation off)."""

_REPOSITORY = Path(__file__).parents[3]
_CACHE = _REPOSITORY / "build/releases"
_BUILD_FILES = (
    "pyproject.toml", "constraints.txt", "Makefile", "README.md", "CHANGELOG.md", "LICENSE",
    ".gitignore", "client.py",
)  # fmt: skip
_SOURCE_FOLDERS = (*PACKAGES, "packaging", "helm")
INSTALLATION_PATHS = (*_SOURCE_FOLDERS, *_BUILD_FILES)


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


def cache_release(version: str) -> Path:
    """Return a directory with a release, which tests must not change.

    All tests and runs share it, so that Python compiles each of the release's modules only once.
    """
    directory = _CACHE / f"{version}-{RELEASES[version]}"
    _CACHE.mkdir(parents=True, exist_ok=True)
    with (_CACHE / f"{version}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            with tempfile.TemporaryDirectory(dir=_CACHE) as staging:
                source = Path(staging, "source")
                source.mkdir()
                unpack_release(RELEASES[version], version, source).rename(directory)
    return directory


def copy_checkout(directory: Path) -> Path:
    """Copy the files of this checkout that an installation needs into a directory."""
    ignored = shutil.ignore_patterns("web", "__pycache__")
    for name in _SOURCE_FOLDERS:
        shutil.copytree(_REPOSITORY / name, directory / name, ignore=ignored)
    for name in _BUILD_FILES:
        shutil.copy(_REPOSITORY / name, directory)
    return directory


def find_python(source: Path | None) -> str:
    """Return the Python for a release's directory: the distribution's, except for this checkout."""
    if source in (None, _REPOSITORY):
        return sys.executable
    return str(require_program("python", "system_python"))


def create_environment(directory: Path) -> Path:
    """Create a virtual environment with Skep's libraries, but no Skep; return its Python."""
    python = Path(find_python(directory))
    subprocess.run([python, "-m", "venv", "--without-pip", directory], check=True)
    (site,) = directory.glob("lib/*/site-packages")
    (libraries,) = python.parents[1].glob("lib/*/site-packages")
    (site / "libraries.pth").write_text(str(libraries))
    return directory / "bin/python"


@dataclass
class UpgradableHost(Host):
    """A host whose daemon runs from the directory `program`, or from this checkout if None."""

    program: Path | None = None

    @property
    def daemon(self) -> list[str]:
        """The daemon's command line."""
        directory = self.program or _REPOSITORY
        # In any other directory, Python would silently run this checkout.
        assert (directory / "agent").is_dir(), f"{directory} has no release"
        python = find_python(self.program)
        words = (python if word == sys.executable else word for word in super().daemon)
        return ["env", "-C", str(directory), *words]

    def change_release(self, program: Path | None) -> None:
        """Stop the daemon gracefully, and start it from another release."""
        self.stop()
        self.program = program
        self.start()
