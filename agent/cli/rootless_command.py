"""`skep rootless`: manage the systemd user unit and the data of a rootless daemon."""

from __future__ import annotations

import argparse
import fcntl
import os
import sys
from contextlib import suppress
from pathlib import Path

from agent.cli.user_input import confirm
from agent.own_program import build_command
from agent.rootless.config import ConfigSource, locate_config, read_rootless_config
from agent.rootless.core.options import HEADER, UNIT_NAME, render_user_unit
from agent.rootless.host import ROOTLESSKIT, check_host, reject_root, try_command
from agent.rootless.supervisor import lock_instance
from agent.startup.core.root_claim import DATA_ROOT_MARKER, LOCK_FILE
from skep.api.errors import Conflict, Internal, InvalidArgument, SkepError, Unsupported
from skep.client.command import Command


def _install(_: argparse.Namespace) -> int:
    reject_root()
    source = locate_config(None, {})
    config = read_rootless_config(source)
    check_host()
    if problem := try_command("systemctl", "--user", "show-environment"):
        raise Unsupported(
            f"there is no systemd user session ({problem}): log in by ssh or on a console instead "
            "of su or sudo, or run `skep daemon --rootless` yourself"
        )
    environment = {
        "PATH": os.environ["PATH"],
        "XDG_CONFIG_HOME": os.path.dirname(source.config_dir),
        "XDG_DATA_HOME": os.path.dirname(source.data_dir),
    }
    text = render_user_unit(build_command("agent", ["daemon", "--rootless"]), environment)
    unit = _locate_unit(source)
    is_new = not unit.exists()
    if is_new:
        with lock_instance(source):
            pass  # fail if a manually started daemon would keep the unit from starting
    try:
        unit.parent.mkdir(parents=True, exist_ok=True)
        unit.write_text(text)
    except OSError as error:
        raise Internal(f"cannot write {unit}: {error.strerror}") from error
    try:
        _run_systemctl("daemon-reload")
        _run_systemctl("enable", "--now", str(unit))
    except SkepError:
        if is_new:
            try_command("systemctl", "--user", "disable", "--now", UNIT_NAME)
            unit.unlink(missing_ok=True)
        raise
    sys.stdout.write(
        f"Installed and started {unit}.\n"
        f"To use the daemon:               export DOCKER_HOST={config.addresses[0]}\n"
        "To keep it running after logout: loginctl enable-linger\n"
    )
    return 0


def _uninstall(_: argparse.Namespace) -> int:
    reject_root()
    unit = _locate_unit(locate_config(None, {}))
    if not unit.exists():
        sys.stdout.write(f"{unit} is not installed.\n")
        return 0
    _run_systemctl("disable", "--now", UNIT_NAME)
    unit.unlink(missing_ok=True)
    _run_systemctl("daemon-reload")
    sys.stdout.write(f"Removed {unit}. To delete the data too, run `skep rootless reset`.\n")
    return 0


def _locate_unit(source: ConfigSource) -> Path:
    """Return the unit's path. Errors: Conflict if the user wrote a unit of that name."""
    unit = Path(source.config_dir).parent / "systemd/user" / UNIT_NAME
    if unit.exists() and not unit.read_bytes().startswith(HEADER.encode()):
        raise Conflict(f"{unit} was not written by `skep rootless install`: move it away first")
    return unit


def _run_systemctl(*arguments: str) -> None:
    # No timeout here: the unit has its own timeouts, which the user may have raised.
    if error := try_command("systemctl", "--user", *arguments, timeout_s=None):
        raise Internal(f"systemctl --user {arguments[0]} failed: {error}")


def _add_reset_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--data-root", metavar="DIR", help="data root, if not the configured one")
    parser.add_argument("-f", "--force", action="store_true", help="do not ask for confirmation")


def _reset(parsed: argparse.Namespace) -> int:
    reject_root()
    if parsed.data_root == "":  # an unset shell variable must not select the default
        raise InvalidArgument("--data-root is empty")
    source = locate_config(None, {"data-root": parsed.data_root} if parsed.data_root else {})
    data_root = read_rootless_config(source).settings.data_root
    with lock_instance(source):
        if not data_root.exists() or not any(data_root.iterdir()):
            sys.stdout.write(f"There is no data in {data_root}.\n")
            return 0
        if not (data_root / DATA_ROOT_MARKER).exists():
            raise InvalidArgument(f"{data_root} is not a data root: it has no {DATA_ROOT_MARKER}")
        question = f"Delete all containers, images, volumes and the swarm in {data_root}?"
        if not parsed.force and not confirm(question):
            return 1
        _delete_data(data_root)
    for directory in (data_root, Path(source.data_dir)):
        with suppress(OSError):  # keep a mount point, or a directory with the user's own files
            directory.rmdir()
    sys.stdout.write(f"Deleted {data_root}.\n")
    return 0


def _delete_data(data_root: Path) -> None:
    """Delete the contents of a data root.

    The marker file that identifies the directory as a data root is deleted last, so that an
    interrupted reset can be retried.
    """
    with (data_root / LOCK_FILE).open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Conflict(f"a daemon uses {data_root}: stop it") from None
        deleted_last = (LOCK_FILE, DATA_ROOT_MARKER)
        paths = [
            str(path)
            for path in data_root.iterdir()
            if path.name not in (*deleted_last, "lost+found")
        ]
        # Only root in the user namespace can delete files that are owned by subordinate ids.
        command = (*ROOTLESSKIT, "rm", "-rf", "--one-file-system", "--", *paths)
        if error := try_command(*command, timeout_s=None):
            raise Internal(f"cannot delete {data_root}: {error}")
        for name in deleted_last:
            (data_root / name).unlink()


INSTALL = Command(
    description="Write the systemd user unit skep.service, which runs `skep daemon --rootless`, "
    "and enable and start it.",
    examples=("skep rootless install",),
    run=_install,
    has_connection_flags=False,
)
UNINSTALL = Command(
    description="Stop the rootless daemon, and remove its systemd user unit. The data remains.",
    examples=("skep rootless uninstall",),
    run=_uninstall,
    has_connection_flags=False,
)
RESET = Command(
    description="Delete the containers, images, volumes and swarm of a stopped rootless daemon. "
    "`rm` cannot delete them, because some files belong to the user's subordinate ids.",
    examples=("skep rootless reset",),
    add_arguments=_add_reset_arguments,
    run=_reset,
    has_connection_flags=False,
)
