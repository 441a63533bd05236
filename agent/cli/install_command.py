"""`skep install`: run Skep as a systemd service, optionally instead of Docker."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path

from agent.cli.core.installation import (
    CONFIG_PATH,
    DOCKER_CONFIG_PATH,
    DOCKER_CONTAINERS_PATH,
    DOCKER_SOCKET_PATH,
    DOCKER_UNITS,
    DROP_IN_PATH,
    PACKAGED_UNIT_PATHS,
    CreateSymlink,
    InstallState,
    InstallStep,
    RemoveFile,
    Systemctl,
    Unmount,
    WriteFile,
    describe_step,
    list_skipped_settings,
    plan_install,
    plan_restore_docker,
    render_unit,
)
from agent.cli.user_input import confirm
from agent.startup.config import read_config
from agent.startup.core.daemon_json import decode
from skep.api.data_root import JSON_LOGS_MARKER
from skep.api.errors import InvalidArgument
from skep.client.command import Command

_SOURCE_TREE_UNIT = Path(__file__).parents[2] / "packaging/skep.service"
_INSTALLED_UNIT = Path(sys.prefix) / "share/skep/skep.service"
_UNIT_PREFIXES = ("lib", "usr/lib", "etc")


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags."""
    parser.add_argument(
        "--replace-docker",
        action="store_true",
        help="stop Docker's daemon, serve its socket and paths; Docker's data is not changed",
    )
    parser.add_argument(
        "--restore-docker", action="store_true", help="give /run/docker.sock back to Docker"
    )
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument("--root", type=Path, default=Path("/"), help=argparse.SUPPRESS)


def run(parsed: argparse.Namespace) -> int:
    """Show the steps, ask for confirmation, and execute them."""
    root: Path = parsed.root
    if parsed.replace_docker and parsed.restore_docker:
        sys.stderr.write("skep install: choose one of --replace-docker and --restore-docker\n")
        return 2
    if not shutil.which("systemctl") or not (root / "run/systemd/system").is_dir():
        sys.stderr.write("skep install: systemd is not running: start `skep daemon` yourself\n")
        return 1
    try:
        state = _inspect_system(root, replace_docker=parsed.replace_docker)
        unit_content = "" if state.has_packaged_unit else _build_unit()
        steps = (
            plan_restore_docker(state)
            if parsed.restore_docker
            else plan_install(state, unit_content, replace_docker=parsed.replace_docker)
        )
        sys.stdout.writelines(f"{describe_step(step)}\n" for step in steps)
        sys.stdout.writelines(f"note: {line}\n" for line in list_skipped_settings(state))
        if parsed.replace_docker and state.docker_units:
            sys.stdout.write("Docker's running containers stop with its daemon.\n")
        if not parsed.yes and not confirm("Continue?"):
            return 1
        for step in steps:
            _execute(step, root)
    except InvalidArgument as error:
        sys.stderr.write(f"skep install: {error.message}\n")
        return 1
    except (OSError, subprocess.CalledProcessError) as error:
        sys.stderr.write(
            f"skep install: {error}; completed steps stay, and you can repeat the command\n"
        )
        return 1
    return 0


def _inspect_system(root: Path, *, replace_docker: bool) -> InstallState:
    units = [
        unit
        for unit in DOCKER_UNITS
        if any((root / prefix / "systemd/system" / unit).exists() for prefix in _UNIT_PREFIXES)
    ]
    docker_config = root / DOCKER_CONFIG_PATH
    return InstallState(
        has_packaged_unit=any((root / path).exists() for path in PACKAGED_UNIT_PATHS),
        has_drop_in=(root / DROP_IN_PATH).exists(),
        has_mounted_logs=os.path.exists(root / DOCKER_CONTAINERS_PATH / JSON_LOGS_MARKER),
        docker_units=units,
        is_docker_socket_linked=(root / DOCKER_SOCKET_PATH).is_symlink(),
        configuration=_read_valid_config(root / CONFIG_PATH) if replace_docker else None,
        docker_configuration=_read_valid_config(docker_config) if replace_docker else None,
    )


def _read_valid_config(file: Path) -> dict[str, object] | None:
    """Validate and return a parsed daemon.json; None if the file does not exist.

    Errors:  InvalidArgument if the configuration is invalid.
    """
    if not file.exists():
        return None
    read_config(file, {})
    return decode(file.read_bytes())


def _build_unit() -> str:
    """Return the systemd unit that starts this installation's `skep` binary."""
    template = (_INSTALLED_UNIT if _INSTALLED_UNIT.exists() else _SOURCE_TREE_UNIT).read_text()
    binary = Path(sys.prefix) / "bin/skep"
    return render_unit(template, str(binary))


def _execute(step: InstallStep, root: Path) -> None:
    match step:
        case WriteFile():
            path = root / step.path
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(step.content)
        case CreateSymlink():
            path = root / step.path
            path.unlink(missing_ok=True)
            path.symlink_to(step.target)
        case RemoveFile():
            (root / step.path).unlink(missing_ok=True)
        case Unmount():
            subprocess.run(["umount", "--lazy", root / step.path], check=True)
        case Systemctl():
            subprocess.run(["systemctl", *step.arguments], check=True, env=os.environ)


COMMAND = Command(
    description="Set up the systemd service that runs the daemon. The command shows its steps, "
    "and asks before it executes them.",
    examples=("skep install", "skep install --replace-docker"),
    add_arguments=_add_arguments,
    run=run,
    has_connection_flags=False,
)
