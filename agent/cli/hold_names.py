"""Keep names resolving while a daemon of release 0.3.0 or earlier is replaced.

The package runs `python -m agent.cli.hold_names` just before it restarts the daemon.
"""

from __future__ import annotations

import asyncio
import sys
from contextlib import chdir
from pathlib import Path
from typing import Any

import msgspec
from sqlalchemy.exc import SQLAlchemyError

from agent.cli.take_over import is_listening
from agent.cli.upgrade_command import fetch_running_version
from agent.cli.upgrade_start import parse_daemon_command_line, read_daemon_command_line
from agent.startup.config import read_config
from engine.standby.old_daemon import start_standby
from skep.api.errors import SkepError, Unavailable
from skep.client.connection.api_client import connect_socket
from skep.client.machines.upgrade.core.cluster import ALIASES_FILE

_SOCKET = Path("/run/skep.sock")
_RELEASES_WITHOUT_STANDBY = ("0.1.0", "0.2.0", "0.3.0")


def main() -> int:
    """Start a standby for the running daemon, if it has none; return 1 if that fails."""
    if not is_listening(_SOCKET):
        return 0
    try:
        if fetch_running_version(_SOCKET) in _RELEASES_WITHOUT_STANDBY and _start_standby():
            sys.stdout.write("A standby resolves the containers' names during the restart.\n")
    except (OSError, SkepError, SQLAlchemyError, msgspec.MsgspecError) as error:
        sys.stderr.write(f"Warning: containers cannot resolve names during the restart: {error}\n")
        return 1
    return 0


def _start_standby() -> int:
    data_root = Path(connect_socket(_SOCKET).get("/info", dict[str, Any])["DockerRootDir"])
    command_line = read_daemon_command_line(_SOCKET, data_root)
    if command_line is None:
        raise Unavailable("the daemon's process was not found")
    with chdir(command_line.cwd):
        settings = read_config(*parse_daemon_command_line(command_line)).settings
        return asyncio.run(
            start_standby(command_line.pid, settings, data_root / "engine.db", _read_aliases())
        )


def _read_aliases() -> dict[str, list[str]]:
    """Return the services' names by network id, which `skep cluster upgrade` leaves here."""
    try:
        return msgspec.json.decode(Path(ALIASES_FILE).read_bytes(), type=dict[str, list[str]])
    except FileNotFoundError:
        return {}


if __name__ == "__main__":
    sys.exit(main())
