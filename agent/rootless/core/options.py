"""The defaults of a rootless daemon, and the configuration that it rejects."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePath
from typing import Any

from skep.api.errors import InvalidArgument

# A subordinate gid, which has no members on the host. The user's own group may have some.
_SOCKET_GROUP = "65535"
_NOT_REACHABLE = "the host cannot reach ports in the daemon's network namespace"
_REASON_BY_KEY = {
    "live-restore": "containers stop with the daemon's namespaces",
    "exec-root": "runtime state must disappear with the daemon's namespaces",
    "userns-remap": "all containers already run in a user namespace",
    "group": "the host's groups do not exist in the user namespace",
    "pidfile": "the process id is in skep-rootless/pid in the runtime directory",
    "monitor-cgroup": "monitors stop with the daemon",
    "selinux-enabled": "containers get no SELinux labels",
    "metrics-addr": _NOT_REACHABLE,
}


class NeedsRoot(InvalidArgument):
    """A setting does not work in rootless mode."""

    def __init__(self, setting: str, reason: str) -> None:
        super().__init__(f"{setting} is not supported in rootless mode: {reason}")


def apply_rootless_defaults(
    values: Mapping[str, Any], *, data_root: PurePath, socket: PurePath
) -> dict[str, Any]:
    """Return validated values of daemon.json with the rootless defaults. Errors: NeedsRoot."""
    for key, reason in _REASON_BY_KEY.items():
        if values.get(key):
            raise NeedsRoot(key, reason)
    if values.get("userland-proxy") is False:
        raise NeedsRoot("userland-proxy=false", "the proxy serves all published ports")
    if "native.cgroupdriver=systemd" in (values.get("exec-opts") or ()):
        raise NeedsRoot("the systemd cgroup driver", "containers run in the daemon's own unit")
    hosts = values.get("hosts") or [f"unix://{socket}"]
    for host in hosts:
        if not host.startswith("unix:///"):
            raise NeedsRoot(f"the address {host}", "listen on unix:///PATH, and connect by ssh")
    return {
        **values,
        "hosts": hosts,
        "data-root": values.get("data-root") or str(data_root),
        "live-restore": False,
        "group": _SOCKET_GROUP,
    }
