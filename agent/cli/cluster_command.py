"""`skep cluster`: show the managers' status; back up, restore and label the cluster."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import msgspec

from agent.adapters.unix_http import send_request
from agent.cli.backup_folder import format_backup_name, select_backups_to_prune
from agent.cli.backup_key import read_existing_key, read_or_prompt_key, save_key
from agent.cli.host_flag import add_host_flag, parse_socket_path
from agent.cli.table import format_table
from agent.own_program import build_command
from api.errors import InvalidArgument, SkepError, Unavailable, Unsupported
from process.atomic_files import fsync_paths

KEY_HEADER = "Skep-Backup-Key"
_CHUNK_BYTES = 1 << 20


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands."""
    common = argparse.ArgumentParser(add_help=False)
    add_host_flag(common, "the daemon's or a manager's")
    subcommands = parser.add_subparsers(dest="subcommand", metavar="COMMAND", required=True)
    parents = [common]
    status = subcommands.add_parser(
        "status", parents=parents, help="show the managers' Raft roles and replication progress"
    )
    status.add_argument("--json", action="store_true", help="print the full status as JSON")
    backup = subcommands.add_parser(
        "backup", parents=parents, help="write the cluster's whole state to a file"
    )
    add_backup_arguments(backup)
    verify = subcommands.add_parser(
        "verify", parents=parents, help="verify a backup by reading all of it"
    )
    verify.add_argument("file", type=Path, metavar="FILE", help="the backup to verify")
    restore = subcommands.add_parser(
        "restore", parents=parents, help="create a cluster from a backup"
    )
    restore.add_argument("file", type=Path, metavar="FILE", help="the backup to restore")
    for subparser in (restore, verify):
        subparser.add_argument(
            "--key-file", type=Path, metavar="FILE", help="read the backup's key from this file"
        )
    label = subcommands.add_parser(
        "label", parents=parents, help="set labels of the cluster, such as skep.rebalance=auto"
    )
    label.add_argument("labels", nargs="+", metavar="KEY=VALUE", help="a label to add or replace")
    for flag in ("--advertise-addr", "--listen-addr", "--data-path-addr"):
        restore.add_argument(
            flag, default="", metavar="ADDRESS", help=f"same as {flag} of docker swarm init"
        )


def add_backup_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the destination argument and the flags of `skep cluster backup`."""
    parser.add_argument(
        "file", type=Path, metavar="FILE", help="a file, or a directory for dated backups"
    )
    parser.add_argument(
        "--keep",
        type=int,
        metavar="N",
        help="with a directory: verify the new backup, then delete all but the newest N",
    )
    parser.add_argument(
        "--key-file",
        type=Path,
        metavar="FILE",
        help="file with the encryption key; the first backup creates it",
    )


def run(parsed: argparse.Namespace) -> int:
    """Run the subcommand."""
    try:
        _SUBCOMMANDS[parsed.subcommand](parsed, parse_socket_path(parsed.host))
    except SkepError as error:
        sys.stderr.write(f"skep cluster {parsed.subcommand}: {error.message}\n")
        return 1
    return 0


def _print_status(parsed: argparse.Namespace, socket: Path) -> None:
    with send_request(socket, "GET", "/cluster/status") as response:
        body = response.read()
    if parsed.json:
        sys.stdout.write(body.decode())
        return
    status = msgspec.json.decode(body)
    quorum = "has a quorum" if status["HasQuorum"] else "HAS NO QUORUM"
    sys.stdout.write(f"Cluster {status['ClusterID']}: {quorum}, term {status['Term']}\n")
    for line in format_table([_STATUS_HEADINGS, *map(_format_row, status["Members"])]):
        sys.stdout.write(f"{line}\n")


_STATUS_HEADINGS = ("NODE", "HOSTNAME", "ADDRESS", "STATE", "COMMIT", "APPLIED", "LAG", "VERSION")


def _format_row(member: dict[str, Any]) -> Sequence[str]:
    state = "leader" if member["IsLeader"] else "voter" if member["IsVoter"] else "learner"
    if not member["IsReachable"]:
        state = f"{state}, unreachable"
    columns = ("CommitIndex", "AppliedIndex", "Lag", "Version")
    cells = [str(member[name]) if member["IsReachable"] else "-" for name in columns]
    return (member["NodeID"], member["Hostname"], member["Address"], state, *cells)


def _create_backup(parsed: argparse.Namespace, socket: Path) -> None:
    """Write a backup and its key.

    The backup keeps a temporary name until both it and the key have been written.
    """
    target, key_file = parsed.file, parsed.key_file
    directory = target if target.is_dir() else None
    if parsed.keep is not None and (directory is None or key_file is None or parsed.keep < 1):
        raise InvalidArgument("--keep needs a directory, a --key-file, and N >= 1")
    if directory is not None:
        target = directory / format_backup_name(datetime.now(UTC))
    if key_file is not None and key_file.resolve() == target.resolve():
        raise InvalidArgument("the backup and its key must be different files")
    existing_key = "" if key_file is None else read_existing_key(key_file)
    temporary_path = target.with_name(f".{target.name}.part")
    try:
        key = _download(socket, temporary_path, existing_key)
        if key_file is not None and not existing_key:
            save_key(key_file, key)
        temporary_path.replace(target)
        fsync_paths(target.parent)
    except OSError as error:
        raise Unavailable(
            f"cannot write {error.filename or target}: {error.strerror or error}"
        ) from error
    finally:
        with suppress(OSError):
            temporary_path.unlink(missing_ok=True)
    sys.stdout.write(f"Wrote {target}. It has every secret of the cluster, encrypted.\n")
    if key_file is not None:
        sys.stdout.write(f"Its key is in {key_file}: keep it elsewhere.\n")
    else:
        sys.stdout.write(
            f"Its key is stored nowhere; without it, the file is worthless:\n\n{key}\n"
        )
    if directory is not None and parsed.keep is not None:
        _verify_backup(target, key)
        for name in select_backups_to_prune(
            (path.name for path in directory.iterdir()), parsed.keep
        ):
            (directory / name).unlink()


def _run_verify(parsed: argparse.Namespace, _: Path) -> None:
    _verify_backup(parsed.file, read_or_prompt_key(parsed.key_file))


def _verify_backup(file: Path, key: str) -> None:
    """Verify the backup in a child process. Errors: InvalidArgument with the reason."""
    result = subprocess.run(
        build_command("manager.check_backup", [str(file)]),
        input=key.encode(),
        capture_output=True,
        check=False,
    )
    try:
        summary = msgspec.json.decode(result.stdout, type=dict[str, Any])
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"{file}: cannot be checked: {result.stderr.decode()}") from error
    if "error" in summary:
        raise InvalidArgument(f"{file}: {summary['error']}")
    object_counts = ", ".join(
        f"{count} {name}" for name, count in summary.items() if name != "cluster"
    )
    sys.stdout.write(f"{file} can be restored: cluster {summary['cluster']}, {object_counts}.\n")


def _download(socket: Path, file: Path, existing_key: str) -> str:
    """Download a backup to a file, and return its key: `existing_key` if given, else a new key."""
    with send_request(
        socket, "GET", "/cluster/backup", headers={KEY_HEADER: existing_key} if existing_key else {}
    ) as response:
        key = str(response.headers[KEY_HEADER])
        if existing_key and key != existing_key:
            raise Unsupported(
                "this manager is of an older version, and encrypts each backup with a new key: "
                "name a --key-file that does not exist yet"
            )
        with open(file, "wb", opener=_open_private) as stream:
            while chunk := response.read(_CHUNK_BYTES):
                stream.write(chunk)
            stream.flush()
            os.fsync(stream.fileno())
    return key


def _restore(parsed: argparse.Namespace, socket: Path) -> None:
    request = {
        "Path": str(parsed.file.absolute()),
        "Key": read_or_prompt_key(parsed.key_file),
        "AdvertiseAddr": parsed.advertise_addr,
        "ListenAddr": parsed.listen_addr,
        "DataPathAddr": parsed.data_path_addr,
    }
    with send_request(socket, "POST", "/cluster/restore", request) as response:
        node_id = msgspec.json.decode(response.read())
    sys.stdout.write(
        f"The cluster is restored with this node ({node_id}) as its only manager.\n"
        "The other managers must leave (docker swarm leave --force) and join again; so must "
        "workers, unless they know this manager's address. This node keeps its labels; "
        "set those of the other managers again (the daemon's log lists them).\n"
    )


def _set_labels(parsed: argparse.Namespace, socket: Path) -> None:
    """Add labels to the cluster's spec, replacing existing labels with the same keys."""
    if invalid_labels := [
        label for label in parsed.labels if not label.partition("=")[0] or "=" not in label
    ]:
        raise InvalidArgument(f"{invalid_labels[0]} is not KEY=VALUE")
    with send_request(socket, "GET", "/swarm") as response:
        swarm = msgspec.json.decode(response.read())
    spec = swarm["Spec"]
    new_labels = dict(label.split("=", 1) for label in parsed.labels)
    labels = {**(spec.get("Labels") or {}), **new_labels}
    path = f"/swarm/update?version={swarm['Version']['Index']}"
    with send_request(socket, "POST", path, {**spec, "Labels": labels}):
        pass


_SUBCOMMANDS = {
    "status": _print_status,
    "backup": _create_backup,
    "restore": _restore,
    "label": _set_labels,
    "verify": _run_verify,
}


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
