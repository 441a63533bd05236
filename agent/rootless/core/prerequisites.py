"""The prerequisites of rootless mode, and how to fix each missing one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.startup.core.requirements import HostRequirement, find_missing, format_install_command

MIN_SUBORDINATE_IDS = 65_536
_MIN_KERNEL = (5, 11)  # overlayfs in a user namespace
_UIDMAP_PACKAGES = {"apt-get": "uidmap", "dnf": "shadow-utils"}


def _program(name: str, purpose: str, packages: Mapping[str, str] | None = None) -> HostRequirement:
    return HostRequirement((name,), purpose, packages or {"apt-get": name, "dnf": name})


PROGRAMS = (
    _program("rootlesskit", "creates the namespaces"),
    _program("slirp4netns", "connects containers to the host's network"),
    _program("newuidmap", "maps the subordinate user ids", _UIDMAP_PACKAGES),
    _program("newgidmap", "maps the subordinate group ids", _UIDMAP_PACKAGES),
    _program("ip", "configures the network", {"apt-get": "iproute2", "dnf": "iproute"}),
)
# Each of these sysctls disables user namespaces if it is 0. The values are the suggested settings.
USERNS_SYSCTLS = {"kernel.unprivileged_userns_clone": 1, "user.max_user_namespaces": 16_384}
APPARMOR_SYSCTL = "kernel.apparmor_restrict_unprivileged_userns"


@dataclass(frozen=True, slots=True)
class SubordinateIdFile:
    """A user's id count in /etc/subuid or /etc/subgid, and the start of an unallocated range."""

    kind: str
    count: int
    first_free: int


@dataclass(frozen=True, slots=True, kw_only=True)
class RootlessHostInfo:
    """Facts about the host, gathered as the current user. `sysctls` omits unknown parameters."""

    user: str
    kernel: tuple[int, int]
    programs: frozenset[str]
    package_manager: str
    id_files: tuple[SubordinateIdFile, ...]
    sysctls: Mapping[str, str]
    may_open_tun: bool


def list_problems(
    host: RootlessHostInfo, also_required: tuple[HostRequirement, ...] = ()
) -> Iterator[str]:
    """Yield a message for each missing prerequisite."""
    missing = find_missing((*PROGRAMS, *also_required), host.programs)
    for program in missing:
        yield f"{' or '.join(program.any_of)} is not installed ({program.purpose})"
    if command := format_install_command(missing, host.package_manager):
        yield f"to install the missing programs, run as root: {command}"
    for file in host.id_files:
        if file.count < MIN_SUBORDINATE_IDS:
            last = file.first_free + MIN_SUBORDINATE_IDS - 1
            yield (
                f"/etc/sub{file.kind} gives {host.user} {file.count} ids, but containers need "
                f"{MIN_SUBORDINATE_IDS}; run as root: "
                f"usermod --add-sub{file.kind}s {file.first_free}-{last} {host.user}"
            )
    for name, value in USERNS_SYSCTLS.items():
        if host.sysctls.get(name) == "0":
            yield f"user namespaces are turned off; run as root: sysctl {name}={value}"
    if not host.may_open_tun:
        yield "cannot open /dev/net/tun; run as root: modprobe tun && chmod 666 /dev/net/tun"
    if host.kernel < _MIN_KERNEL:
        yield "overlayfs needs Linux {}.{} or newer in a user namespace".format(*_MIN_KERNEL)


def explain_namespace_failure(host: RootlessHostInfo, error: str) -> str:
    """Return the error message for a RootlessKit failure when all prerequisites are met."""
    if host.sysctls.get(APPARMOR_SYSCTL) == "1":
        hint = (
            f"AppArmor restricts user namespaces ({APPARMOR_SYSCTL}): have root load a profile "
            "with the rule `userns,` for rootlesskit"
        )
    else:
        hint = (
            "Check that newuidmap may gain privileges (setuid, no NoNewPrivileges=), and that no "
            "enclosing container or seccomp filter forbids user namespaces"
        )
    return f"cannot create a user namespace: {error}. {hint}"
