"""Validate `--sysctl`: a container may set only the parameters of its own namespaces."""

from __future__ import annotations

import re
from collections.abc import Mapping

from skep.api.errors import InvalidArgument

_ENDPOINT_OPTION = "com.docker.network.endpoint.sysctls"
_ENDPOINT_SYSCTL = re.compile(r"net\.(ipv4|ipv6|mpls)\.(conf|neigh)\.(IFNAME|ifname)\.[a-z0-9_]+")
_IPC_NAMES = "msgmax msgmnb msgmni sem shmall shmmax shmmni shm_rmid_forced"
_IPC = frozenset(f"kernel.{name}" for name in _IPC_NAMES.split())
_UTS = frozenset({"kernel.domainname"})
_MAX_GID = 2147483647


def resolve_sysctls(
    requested: Mapping[str, str] | None,
    *,
    domain: str,
    own_network: bool,
    own_ipc: bool,
    own_uts: bool,
    max_gid: int = _MAX_GID,
) -> dict[str, str]:
    """Return the parameters to set, defaults included.

    `max_gid` is the highest group id in the container's user namespace.
    Errors:  InvalidArgument for a parameter that is not namespaced, or whose namespace the
             container shares.
    """
    values = _network_defaults(max_gid) if own_network else {}
    if domain and own_uts:
        values["kernel.domainname"] = domain
    for key, value in (requested or {}).items():
        name = key.strip().replace("/", ".")
        check_sysctl(name, own_network=own_network, own_ipc=own_ipc, own_uts=own_uts)
        values[name] = value
    return values


def _network_defaults(max_gid: int) -> dict[str, str]:
    """Let unprivileged users bind ports below 1024 and ping in the container's own network."""
    return {
        "net.ipv4.ip_unprivileged_port_start": "0",
        "net.ipv4.ping_group_range": f"0 {min(max_gid, _MAX_GID)}",
    }


def check_sysctl(name: str, *, own_network: bool, own_ipc: bool, own_uts: bool) -> None:
    """Raise InvalidArgument unless the parameter is in one of the container's own namespaces."""
    if name.startswith("net."):
        if not own_network:
            raise InvalidArgument(f"sysctl '{name}' not allowed in host network namespace")
    elif name in _IPC or name.startswith("fs.mqueue."):
        if not own_ipc:
            raise InvalidArgument(f"sysctl '{name}' not allowed in host ipc namespace")
    elif name in _UTS:
        if not own_uts:
            raise InvalidArgument(f"sysctl '{name}' not allowed in host uts namespace")
    else:
        raise InvalidArgument(f'sysctl "{name}" is not in a separate kernel namespace')


def endpoint_sysctls(driver_options: Mapping[str, str], link: str) -> tuple[tuple[str, str], ...]:
    """Return (path under /proc/sys, value) for an endpoint's sysctl option.

    The option is a comma-separated list of name=value pairs. IFNAME is a placeholder for the
    interface name; the docker CLI sends it in lower case, which is also accepted.
    Errors:  InvalidArgument.
    """
    sysctls = []
    for entry in filter(None, driver_options.get(_ENDPOINT_OPTION, "").split(",")):
        name, equals, value = entry.strip().partition("=")
        if not equals or not _ENDPOINT_SYSCTL.fullmatch(name):
            raise InvalidArgument(
                f"invalid {_ENDPOINT_OPTION} option {entry!r}: expected "
                "net.<protocol>.<conf or neigh>.IFNAME.<setting>=<value>"
            )
        sysctls.append(
            (name.replace(".", "/").replace("IFNAME", "ifname").replace("ifname", link, 1), value)
        )
    return tuple(sysctls)
