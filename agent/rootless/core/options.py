"""The defaults of a rootless daemon, the configuration that it rejects, and its systemd unit."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import PurePath
from typing import Any

from skep.api.errors import InvalidArgument

# Use a subordinate gid, which has no members on the host. The user's own group may include other
# users, who must not have access to the socket.
_SOCKET_GROUP = "65535"

_UNSUPPORTED_KEYS = {
    "live-restore": "containers stop with the daemon's namespaces",
    "exec-root": "runtime state must disappear with the daemon's namespaces",
    "userns-remap": "all containers already run in a user namespace",
    "group": "the host's groups do not exist in the user namespace",
    "pidfile": "the process id is in skep-rootless/pid in the runtime directory",
    "monitor-cgroup": "monitors stop with the daemon",
    "selinux-enabled": "containers get no SELinux labels",
    "metrics-addr": "the host cannot reach ports in the daemon's network namespace",
}

UNIT_NAME = "skep.service"
HEADER = "# Written by `skep rootless install`. Change it with `systemctl --user edit skep`.\n"
_TEMPLATE = """\
[Unit]
Description=Skep container engine (rootless)
Documentation=man:skep(1)

[Service]
Type=notify
# The daemon is a descendant of the main process.
NotifyAccess=all
Environment={environment}
ExecStart={command}
ExecReload=/bin/kill -s HUP $MAINPID
# The daemon stops the containers in order, so only the main process gets SIGTERM.
KillMode=mixed
Delegate=yes
Restart=on-failure
RestartSec=2
TimeoutStartSec=120
TimeoutStopSec=90
LimitCORE=0
TasksMax=infinity
# A container that exceeds its memory limit must not stop the unit.
OOMPolicy=continue

[Install]
WantedBy=default.target
"""


class NeedsRoot(InvalidArgument):
    """A setting does not work in rootless mode."""

    def __init__(self, setting: str, reason: str) -> None:
        super().__init__(f"{setting} is not supported in rootless mode: {reason}")


def apply_rootless_defaults(
    values: Mapping[str, Any], *, data_root: PurePath, socket: PurePath
) -> dict[str, Any]:
    """Reject settings that need root, and fill in the rootless defaults. Errors: NeedsRoot."""
    for key, reason in _UNSUPPORTED_KEYS.items():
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


def render_user_unit(command: Sequence[str], environment: Mapping[str, str]) -> str:
    """Return the unit file that runs a command."""
    return HEADER + _TEMPLATE.format(
        command=" ".join(map(_quote, command)),
        environment=" ".join(_quote(f"{name}={value}") for name, value in environment.items()),
    )


def _quote(word: str) -> str:
    """Quote a word as systemd.syntax(7) requires."""
    escapes = {"\\": "\\\\", '"': '\\"', "%": "%%", "\n": "\\n"}
    return '"' + "".join(escapes.get(character, character) for character in word) + '"'
