"""The systemd user unit of a rootless daemon."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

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
