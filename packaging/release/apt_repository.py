"""A signed apt repository as static files. Its indexes point to the packages in VERSION/."""

from __future__ import annotations

import gzip
from pathlib import Path

from release.programs import run
from release.settings import SUITE_BY_SYSTEM, Settings
from release.signing import Keys


def write_apt_repository(dist: Path, version: str, settings: Settings, keys: Keys) -> None:
    """Write dists/SUITE for each system, and the keyring that apt needs."""
    keys.run_gpg("--output", dist / "skep-archive-keyring.gpg", "--export")
    for system in settings.systems:
        name = SUITE_BY_SYSTEM[system]
        suite = dist / "dists" / name
        for architecture in settings.architectures:
            package = f"{version}/skep_{version}~{system}_{architecture}.deb"
            _write_index(suite / f"main/binary-{architecture}", dist, package)
        fields = {
            "Origin": "Skep",
            "Label": "Skep",
            "Suite": name,
            "Codename": name,
            "Components": "main",
            "Architectures": " ".join(settings.architectures),
        }
        options = (f"-oAPT::FTPArchive::Release::{key}={value}" for key, value in fields.items())
        release = suite / "Release"
        release.write_text(run("apt-ftparchive", *options, "release", suite))
        keys.run_gpg("--output", suite / "InRelease", "--clearsign", release)
        release.unlink()  # InRelease has its text, so only a signed copy is served


def _write_index(folder: Path, dist: Path, package: str) -> None:
    index = run("apt-ftparchive", "packages", package, cwd=dist).encode()
    folder.mkdir(parents=True)
    (folder / "Packages").write_bytes(index)
    (folder / "Packages.gz").write_bytes(gzip.compress(index))
