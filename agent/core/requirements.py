"""Skep's requirements on a system: programs, libraries and kernel features."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Requirement:
    """A requirement, met by any of the programs, libraries or kernel features in `any_of`.

    `packages` are the packages to install, by package manager. Without `is_needed`, it is optional.
    """

    any_of: Sequence[str]
    purpose: str
    packages: Mapping[str, str]
    is_needed: bool = True


def _everywhere(name: str, **others: str) -> Mapping[str, str]:
    return {"apt-get": name, "dnf": name, "zypper": name, "apk": name, "pacman": name, **others}


PROGRAMS = (
    Requirement(("runc", "crun"), "runs containers", _everywhere("runc")),
    Requirement(("conmon",), "holds their output and exit code", _everywhere("conmon")),
    Requirement(
        ("libnftables.so.1",),
        "the firewall",
        _everywhere("nftables", **{"apt-get": "libnftables1"}),
    ),
    Requirement(("setpriv",), "starts managers of a swarm", _everywhere("util-linux")),
    Requirement(
        ("ps",), "docker top", _everywhere("procps-ng", **{"apt-get": "procps", "apk": "procps"})
    ),
    Requirement(
        ("docker-init", "catatonit", "tini-static"),  # only static programs run in any image
        "docker run --init",
        _everywhere("catatonit", **{"apt-get": "tini", "apk": "tini-static"}),
        is_needed=False,
    ),
    Requirement(
        ("docker",),
        "the command line (package docker-cli, or docker.io with Docker's daemon)",
        {},
        is_needed=False,
    ),
    Requirement(("git",), "docker build from repositories", _everywhere("git"), is_needed=False),
)
PROXY = Requirement(("haproxy",), "the HTTP gateway", _everywhere("haproxy"), is_needed=False)
FEATURES = (
    Requirement(("overlay",), "images and containers (overlayfs)", {}),
    Requirement(("veth",), "networks", {}),
    Requirement(("bridge",), "networks", {}),
    Requirement(("nf_tables",), "the firewall", {}),
    Requirement(("vxlan",), "networks over several hosts", {}, is_needed=False),
)


def missing(wanted: Sequence[Requirement], found: Collection[str]) -> list[Requirement]:
    """Return the requirements that are not met."""
    return [each for each in wanted if not any(one in found for one in each.any_of)]


def install_command(lacking: Sequence[Requirement], manager: str) -> str:
    """Return the command that installs the missing packages, "" if no package would help."""
    names = dict.fromkeys(each.packages[manager] for each in lacking if each.packages.get(manager))
    verb = {"apk": "add", "pacman": "-S"}.get(manager, "install")
    return f"{manager} {verb} {' '.join(names)}" if names else ""
