"""Find out whether a version of Skep would start with the running daemon's configuration."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.cli import daemon_command
from agent.cli.core.upgrade import UpgradeFinding, check_tls
from agent.cli.daemon_flags import flags_to_config
from agent.cli.take_over import get_listener_pid
from agent.startup.config import DEFAULT_FILE, read_config, read_file
from agent.startup.core.root_claim import LOCK_FILE
from skep.api.errors import SkepError
from skep.api.http.listeners import UnixAddress

INSTALLED_SOURCE_DIR = Path(__file__).parents[2]
_TIMEOUT_S = 120.0
_WARNING_PREFIX = "warning: "


@dataclass(frozen=True, slots=True)
class CommandLine:
    """The daemon's arguments, working directory and process id."""

    arguments: Sequence[str] = ()
    cwd: Path = Path("/")
    pid: int = 0


def read_daemon_command_line(socket: Path, data_root: Path) -> CommandLine | None:
    """Return the command line of the daemon that serves a socket; None if it cannot be read."""
    pids = [get_listener_pid(socket)]
    # With socket activation the listener is systemd, so also try the pid in the daemon's lock file.
    # With userns-remap, that file is in the parent of the data root.
    for root in (data_root, data_root.parent):
        with suppress(OSError, ValueError):
            pids.append(int((root / LOCK_FILE).read_text()))
    for pid in pids:
        with suppress(OSError, ValueError):
            argv = os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")[:-1]
            arguments = argv[argv.index("daemon") + 1 :]
            return CommandLine(arguments, Path(f"/proc/{pid}/cwd").readlink(), pid)
    return None


def parse_daemon_command_line(command_line: CommandLine) -> tuple[Path | None, Mapping[str, Any]]:
    """Return the configuration file, and the keys that the flags set. Errors: ArgumentError."""
    parser = argparse.ArgumentParser(exit_on_error=False)
    daemon_command.add_arguments(parser)
    parsed, _ = parser.parse_known_args(command_line.arguments)
    return parsed.config_file, flags_to_config(parsed)


def check_daemon_startup(release_dir: Path, command_line: CommandLine) -> Iterator[UpgradeFinding]:
    """Validate the configuration with the version in `release_dir`, and yield the findings."""
    validation = _run_python(
        release_dir, command_line, "-m", "agent", "daemon", *command_line.arguments, "--validate"
    )
    lines = validation.stderr.splitlines()
    for warning in (line for line in lines if line.startswith(_WARNING_PREFIX)):
        yield UpgradeFinding(f"Configuration: {warning.removeprefix(_WARNING_PREFIX)}.")
    # Releases up to 0.2.0 have the manager's wiring in manager/manager.py.
    wiring = "wiring" if (release_dir / "manager/wiring.py").exists() else "manager"
    imports = f"import agent.daemon, manager.{wiring}"
    if (release_dir / "process/lazy_imports.py").exists():  # release 0.3.0
        imports += ", process.lazy_imports; process.lazy_imports.load_all()"
    result = (
        validation
        if validation.returncode
        else _run_python(release_dir, command_line, "-c", imports)
    )
    if result.returncode:
        reason = result.stderr.strip().rpartition("\n")[2]
        yield UpgradeFinding(f"The daemon would not start: {reason}", is_blocker=True)
    else:
        yield UpgradeFinding("The daemon will start with its current configuration.")


def check_tcp_clients(command_line: CommandLine, running_version: str) -> Iterator[UpgradeFinding]:
    """Yield the changes that the installed version causes for clients that connect over TCP."""
    # `check_daemon_startup` reports a configuration that cannot be read.
    with (
        suppress(argparse.ArgumentError, SkepError, OSError, ValueError),
        chdir(command_line.cwd),
    ):
        config_file, flags = parse_daemon_command_line(command_line)
        config = read_config(config_file, flags)
        options = {**read_file(config_file or DEFAULT_FILE), **flags}
        tls = config.access.tls
        if tls is not None and not all(
            isinstance(address, UnixAddress) for address in config.addresses
        ):
            yield from check_tls(
                running_version,
                had_tls=bool(options.get("tls") or options.get("tlsverify")),
                is_verified_by_default="tlsverify" not in options and tls.verify,
            )


def _run_python(
    release_dir: Path, command_line: CommandLine, *argv: str
) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-P", *argv]
    try:
        return subprocess.run(
            command,
            cwd=command_line.cwd,
            env={**os.environ, "PYTHONPATH": str(release_dir.absolute())},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return subprocess.CompletedProcess(command, 1, "", str(error))
