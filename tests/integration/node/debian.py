"""Builds minimal Debian systems, Skep's Debian package and Skep's image."""

from __future__ import annotations

import fcntl
import hashlib
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

import pytest

from tests.integration.node.node import Node
from tests.integration.node.systemd_machine import SystemdMachine
from tests.suite.namespaces import machine_network
from tests.support.xdist_worker import WORKER_NAME

REPOSITORY = Path(__file__).parents[3]
RELEASES = {"debian12": "bookworm", "debian13": "trixie"}
ROOTFS_CACHE = REPOSITORY / "build/trees"
_MIRROR = "http://deb.debian.org/debian"


def _run(*command: str | Path) -> str:
    result = subprocess.run(
        [str(argument) for argument in command],
        capture_output=True,
        text=True,
        check=False,
        cwd=REPOSITORY,
    )
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
    return result.stdout


@cache
def package_for(system: str) -> Path:
    """Build the package of this checkout."""
    # Each worker builds its own, so that no build replaces a file that another test is reading.
    dist = REPOSITORY / "build/packages" / WORKER_NAME
    with machine_network():
        return Path(_run("env", f"SKEP_DIST={dist}", "packaging/deb/build.sh", system).split()[-1])


def _base_system(release: str, package: Path) -> Path:
    """Return a tar of a minimal system with the package's dependencies."""
    fields = _run("dpkg-deb", "--field", package, "Depends")
    return minimal_system(release, "systemd-sysv", *re.findall(r"[a-z][a-z0-9.+-]+", fields))


@contextmanager
def directory_in_memory() -> Iterator[str]:
    """Yield a tmpfs directory, so that dpkg's fsync calls cost nothing."""
    with tempfile.TemporaryDirectory(dir=ROOTFS_CACHE) as directory:
        _run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
        try:
            yield directory
        finally:
            _run("umount", "--lazy", directory)


@contextmanager
def lock_cache_entry(name: str) -> Iterator[None]:
    """Keep other test processes from building the same cache entry."""
    ROOTFS_CACHE.mkdir(parents=True, exist_ok=True)
    with (ROOTFS_CACHE / f"{name}.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def minimal_system(release: str, *packages: str) -> Path:
    """Return a cached tar of a minimal system with these packages."""
    if not shutil.which("debootstrap"):
        pytest.skip("needs debootstrap")
    names = ",".join(packages)
    archive = ROOTFS_CACHE / f"{release}-{hashlib.sha256(names.encode()).hexdigest()[:8]}.tar"
    with lock_cache_entry(archive.stem):
        if not archive.exists():
            _bootstrap(release, names, archive)
    return archive


def _bootstrap(release: str, names: str, archive: Path) -> None:
    with directory_in_memory() as root, machine_network():
        debootstrap = subprocess.run(
            ["debootstrap", "--variant=minbase", f"--include={names}", release, root, _MIRROR],
            capture_output=True, text=True, check=False,
        )  # fmt: skip
        if debootstrap.returncode:
            pytest.skip(f"no packages of Debian can be had here: {debootstrap.stdout[-200:]}")
        _run("tar", "-C", root, "--exclude=./var/cache/apt/archives/*.deb", "-cf",
             f"{archive}.part", ".")  # fmt: skip
    Path(f"{archive}.part").rename(archive)


@contextmanager
def boot_debian(system: str, root: Path) -> Iterator[SystemdMachine]:
    """Boot a fresh system that has the package, not yet installed, at /root/skep.deb."""
    package = package_for(system)
    root.mkdir()
    _run("tar", "-C", root, "-xf", _base_system(RELEASES[system], package))
    shutil.copy(package, root / "root/skep.deb")
    (root / "etc/dpkg/dpkg.cfg.d/unsafe-io").write_text("force-unsafe-io\n")  # no fsync per file
    machine = SystemdMachine(root)
    try:
        machine.boot()
        yield machine
    finally:
        machine.destroy()
        shutil.rmtree(root)


def build_image(node: Node, name: str) -> None:
    """Build Skep's image on `node`, with a local Debian 12 in place of the public base."""
    base = _base_system("bookworm", package_for("debian12"))
    node.docker("import", str(base), "debian:12-slim", timeout_s=300)
    with tempfile.TemporaryDirectory() as context:
        Path(context, "dist").mkdir()
        shutil.copy(package_for("debian12"), f"{context}/dist")
        shutil.copy(REPOSITORY / "packaging/image/Dockerfile", context)
        build(node, name, context)


def build(node: Node, name: str, context: str) -> None:
    """Build an image whose steps install Debian's packages."""
    flags = ("--network=host", "-t", name, context)
    node.docker("build", *flags, environment={"DOCKER_BUILDKIT": "0"}, timeout_s=900)
