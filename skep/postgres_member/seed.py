"""Prepares the data from which a new group starts."""

from __future__ import annotations

import re
import signal
import subprocess
import threading
from collections.abc import Mapping

from skep.postgres_member.core.config import (
    BASE_CONF,
    DEFAULTS,
    ROLE,
    SCOPE,
    MemberConfig,
    format_settings,
)
from skep.postgres_member.core.options import Refusal, is_safe
from skep.postgres_member.data_directory import DataDirectory
from skep.postgres_member.files import read_file, remove_file, write_file
from skep.postgres_member.sql import format_role_update

_SLOT_LIMIT = "max_slot_wal_keep_size"


def initialize(
    config: MemberConfig, data: DataDirectory, environment: Mapping[str, str], stop: threading.Event
) -> None:
    """Create the database with the image's entrypoint, which runs the init scripts."""
    options = {**config.options, "listen_addresses": "", "cluster_name": SCOPE}
    command = [
        "docker-entrypoint.sh",
        "postgres",
        *(f"--{name}={value}" for name, value in options.items()),
    ]
    with data.rewriting():
        process = subprocess.Popen(command, env=environment)
        try:
            while not _has_become_server(process.pid, data):
                if process.poll() is not None or stop.wait(0.1):
                    raise Refusal("the image's entrypoint did not finish the initialization")
            process.send_signal(signal.SIGINT)
            process.wait()
        finally:
            process.kill()
            stop_server(data)
        subprocess.run(["sync", "-f", data.path], check=True)


def stop_server(data: DataDirectory) -> None:
    """End a server that has outlived the program that started it."""
    for action in (["stop", "--mode=immediate"], ["status"]):
        result = subprocess.run(
            ["pg_ctl", "-D", data.path, *action], capture_output=True, check=False
        )
    if result.returncode == 0:
        raise Refusal("PostgreSQL does not stop")


def prepare(data: DataDirectory, verifier: str) -> None:
    """Check the data, and create the members' role. This needs no password of the user."""
    if any(path.is_symlink() for path in (data.path / "pg_wal", *data.path.glob("pg_tblspc/*"))):
        raise Refusal("a member keeps all data in PGDATA: move the log and all tablespaces there")
    if data.is_in_recovery():
        _finish_recovery(data)
    remove_file(data.standby_signal)
    output = _run_alone(
        data, "SELECT unnest(setconfig) FROM pg_db_role_setting; SELECT rolname FROM pg_roles"
    )
    for name, value in re.findall(r'unnest = "(\w+)=(\w+)"', output):
        if not is_safe(name, value):
            raise Refusal(
                f"a role or database has {name}={value}, which can lose a commit in a failover: "
                "remove it with ALTER ROLE or ALTER DATABASE"
            )
    create = "" if f'rolname = "{ROLE}"' in output else f"CREATE ROLE {ROLE};"
    _run_alone(data, f"{create} {format_role_update(verifier)}")
    # A single server that inherits the members' slots, as after a crash, must not fill its disk.
    conf = data.path / "postgresql.conf"
    limit = format_settings({_SLOT_LIMIT: DEFAULTS[_SLOT_LIMIT]})
    if limit not in (text := read_file(conf)):
        try:
            write_file(conf, limit + text)
        except OSError as error:
            raise Refusal(
                f"cannot replace {conf} ({error.strerror}): mount your own file outside PGDATA, "
                "and name it with `-c config_file=PATH`"
            ) from error


def _finish_recovery(data: DataDirectory) -> None:
    """Replay a standby's log as an archive recovery, which fails if the log ends too early.

    A crash recovery would open the data of a rewind that still needs its primary's log.
    """
    write_file(data.path / "recovery.signal", "")
    remove_file(data.standby_signal)
    options = ["--restore_command=false", "--hot_standby=off"]
    options += [f"--recovery_target{kind}=" for kind in ("", "_lsn", "_name", "_time", "_xid")]
    try:
        _run_alone(data, "", *options, "--recovery_target_timeline=current")
    except Refusal as error:
        raise Refusal(
            f"{error}\nIf its log ends early, this member's data is not a whole database: restore "
            "a backup with `skep volume restore --replace`"
        ) from error


def _has_become_server(pid: int, data: DataDirectory) -> bool:
    """Return whether the entrypoint has replaced itself by the final server, and that is ready."""
    words = read_file(data.path / "postmaster.pid").split()
    return bool(words) and (words[0], words[-1]) == (str(pid), "ready")


def _run_alone(data: DataDirectory, statements: str, *extra_options: str) -> str:
    options = [
        f"--config-file={BASE_CONF}",
        "--exit_on_error=on",
        "--synchronous_commit=local",
        "--default_transaction_read_only=off",
        *extra_options,
    ]
    command = ["postgres", "--single", "-D", str(data.path), *options, "postgres"]
    result = subprocess.run(
        command, input=f"{statements}\n", capture_output=True, errors="replace", check=False
    )
    if result.returncode:
        raise Refusal(f"cannot prepare the database `postgres`: {result.stderr.strip()}")
    return result.stdout
