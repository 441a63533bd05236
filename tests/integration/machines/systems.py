"""Cached root file systems of a rented Debian server, and a small apt mirror for them."""

import hashlib
import platform
import re
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.integration.node.debian import (
    RELEASES,
    REPOSITORY,
    ROOTFS_CACHE,
    directory_in_memory,
    lock_cache_entry,
    minimal_system,
)
from tests.suite.namespaces import machine_network

_SERVER_PACKAGES = ("systemd-sysv", "dbus", "openssh-server", "sudo")
_WIREGUARD_PACKAGES = ("wireguard-tools", "wireguard-go")
_FIREWALL_PACKAGES = ("ufw", "nftables", "iptables", "iproute2")
_PYTHON_VERSIONS = {"debian12": "3.11", "debian13": "3.13"}
_INSTALL = ("apt-get", "install", "-y", "-q", "--no-install-recommends")


def build_fresh_system(system):
    """Return a tar of a system with systemd, sshd and sudo, and nothing that Skep needs."""
    return minimal_system(RELEASES[system], *_SERVER_PACKAGES)


def build_prepared_system(system):
    """Return a tar of a fresh system that has Skep's dependencies, which saves their install."""
    packages = (*_list_dependencies(), *_WIREGUARD_PACKAGES)
    archive = _get_cache_path(system, packages).with_suffix(".tar")
    with lock_cache_entry(archive.name):
        if not archive.exists():
            with _unpack_with_indexes(system) as root:
                run("chroot", root, *_INSTALL, *packages)
                run("chroot", root, "systemctl", "disable", "haproxy")
                run("chroot", root, "sh", "-c", "apt-get clean; rm -r /var/lib/apt/lists/*")
                Path(root, "usr/sbin/policy-rc.d").unlink()
                run("tar", "-C", root, "-cf", f"{archive}.part", ".")
            Path(f"{archive}.part").rename(archive)
    return archive


def build_mirror(system):
    """Return a flat apt repository with Skep's dependencies, some firewalls and pip."""
    packages = (*_list_dependencies(), *_WIREGUARD_PACKAGES, *_FIREWALL_PACKAGES, "python3-pip-whl")
    mirror = _get_cache_path(system, packages).with_suffix(".mirror")
    with lock_cache_entry(mirror.name):
        if not (mirror / "Packages").exists():
            mirror.mkdir(exist_ok=True)
            with _unpack_with_indexes(system) as root:
                run("chroot", root, *_INSTALL, "--download-only", *packages)
                for file in Path(root, "var/cache/apt/archives").glob("*.deb"):
                    shutil.copy(file, mirror / file.name.replace("%", "_"))
            index = "\n".join(map(_describe_package, sorted(mirror.glob("*.deb"))))
            (mirror / "Packages").write_text(index)
    return mirror


def download_wheels(system):
    """Return a folder with the wheels that a build of the system's package takes from PyPI."""
    pins = run(sys.executable, str(REPOSITORY / "packaging/deb/collect.py"), "skep-engine").split()
    pins.append("setuptools")  # for a build on a server, which has no environment yet
    folder = _get_cache_path(system, pins).with_suffix(".wheels")
    with lock_cache_entry(folder.name), machine_network():
        if not folder.exists():
            tags = [f"--platform=manylinux_2_{n}_{platform.machine()}" for n in (17, 28)]
            tags.append(f"--platform=manylinux2014_{platform.machine()}")
            flags = ["--no-deps", "--only-binary=:all:", f"--dest={folder}.part", *tags]
            python = f"--python-version={_PYTHON_VERSIONS[system]}"
            run(sys.executable, "-m", "pip", "download", python, *flags, *pins)
            Path(f"{folder}.part").rename(folder)
    return folder


def _list_dependencies():
    control = (REPOSITORY / "packaging/deb/control").read_text()
    names = re.search(r"^Depends: (.*)", control, re.MULTILINE)[1].replace("@PYTHON@", "3")
    return re.findall(r"[a-z][a-z0-9.+-]+", names)


def _describe_package(file):
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    fields = run("dpkg-deb", "--field", str(file))
    return f"{fields}Filename: ./{file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\n"


def _get_cache_path(system, packages):
    names = ",".join((*_SERVER_PACKAGES, *packages))
    return ROOTFS_CACHE / f"{system}-{hashlib.sha256(names.encode()).hexdigest()[:8]}"


@contextmanager
def _unpack_with_indexes(system):
    """Yield a fresh system in which apt reaches Debian's mirror, and starts no service."""
    archive = build_fresh_system(system)
    with directory_in_memory() as root, machine_network():
        run("tar", "-C", root, "-xf", str(archive))
        for name in ("hosts", "resolv.conf"):
            shutil.copyfile(f"/etc/{name}", f"{root}/etc/{name}")
        Path(root, "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
        Path(root, "usr/sbin/policy-rc.d").chmod(0o755)
        subprocess.run(["chroot", root, "apt-get", "update", "-qq"], check=True)
        yield root
