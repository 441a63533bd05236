"""Skep's system requirements: programs, libraries and kernel features."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class HostRequirement:
    """A requirement, met by any of the programs, libraries or kernel features in `any_of`.

    `packages` maps each package manager to the name of the package to install.
    """

    any_of: Sequence[str]
    purpose: str
    packages: Mapping[str, str]
    is_required: bool = True


def _packages(name: str, **overrides: str) -> Mapping[str, str]:
    """Map each package manager to the package `name`, with exceptions in `overrides`."""
    return {"apt-get": name, "dnf": name, "zypper": name, "apk": name, "pacman": name, **overrides}


_OPENSSH_CLIENT = {"apt-get": "openssh-client", "apk": "openssh-client"}
PROGRAMS = (
    HostRequirement(("runc", "crun"), "runs containers", _packages("runc")),
    HostRequirement(
        ("conmon",), "collects the output and exit code of containers", _packages("conmon")
    ),
    HostRequirement(
        ("libnftables.so.1",),
        "the firewall",
        _packages("nftables", **{"apt-get": "libnftables1"}),
    ),
    HostRequirement(("setpriv",), "starts managers of a swarm", _packages("util-linux")),
    HostRequirement(
        ("ps",), "docker top", _packages("procps-ng", **{"apt-get": "procps", "apk": "procps"})
    ),
    HostRequirement(
        # The init binary must be statically linked to run in any image.
        ("docker-init", "catatonit", "tini-static"),
        "docker run --init",
        _packages("catatonit", **{"apt-get": "tini", "apk": "tini-static"}),
        is_required=False,
    ),
    HostRequirement(
        ("docker",),
        "the command line (package docker-cli, or docker.io with Docker's daemon)",
        {},
        is_required=False,
    ),
    HostRequirement(
        ("git",), "docker build from repositories", _packages("git"), is_required=False
    ),
    HostRequirement(
        ("wg",), "WireGuard between nodes", _packages("wireguard-tools"), is_required=False
    ),
    HostRequirement(("rsync",), "moves of volumes", _packages("rsync"), is_required=False),
    HostRequirement(("restic",), "backups to a repository", _packages("restic"), is_required=False),
    HostRequirement(
        ("ssh",),
        "backups over SFTP",
        _packages("openssh-clients", pacman="openssh", **_OPENSSH_CLIENT),
        is_required=False,
    ),
)
HAPROXY = HostRequirement(("haproxy",), "the HTTP gateway", _packages("haproxy"), is_required=False)
WIREGUARD_GO = HostRequirement(
    ("wireguard-go",),
    "WireGuard between nodes, since the kernel lacks it",
    _packages("wireguard-go"),
    is_required=False,
)
KERNEL_FEATURES = (
    HostRequirement(("overlay",), "images and containers (overlayfs)", {}),
    HostRequirement(("veth",), "networks", {}),
    HostRequirement(("bridge",), "networks", {}),
    HostRequirement(("nf_tables",), "the firewall", {}),
    HostRequirement(("vxlan",), "networks over several hosts", {}, is_required=False),
)
# Standard library modules and attributes whose availability depends on how Python was built.
PYTHON_FEATURES = tuple(
    HostRequirement((name,), f"{purpose}; this build of Python lacks it, so use another", {})
    for purpose, names in {
        "system calls": ("ctypes", "os.waitid", "os.sched_getaffinity", "fcntl.F_SETPIPE_SZ"),
        "the databases": ("sqlite3", "os.posix_fallocate"),
        "TLS": ("ssl",),
        "compressed images": ("zlib", "bz2", "lzma"),
        "the files of images": ("os.O_PATH", "os.O_TMPFILE", "os.SEEK_DATA", "os.setxattr"),
        "networks": ("socket.AF_NETLINK", "socket.IPPROTO_SCTP", "socket.IPV6_RECVPKTINFO"),
    }.items()
    for name in names
)


def find_missing(
    requirements: Sequence[HostRequirement], available: Collection[str]
) -> list[HostRequirement]:
    """Return the requirements that are not met."""
    return [
        requirement
        for requirement in requirements
        if not any(name in available for name in requirement.any_of)
    ]


def format_install_command(missing: Sequence[HostRequirement], package_manager: str) -> str:
    """Return the command that installs the missing packages, "" if no package would help."""
    names = dict.fromkeys(
        requirement.packages[package_manager]
        for requirement in missing
        if requirement.packages.get(package_manager)
    )
    subcommand = {"apk": "add", "pacman": "-S"}.get(package_manager, "install")
    return f"{package_manager} {subcommand} {' '.join(names)}" if names else ""
