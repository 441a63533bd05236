"""`skep cluster`: status of the managers, backups, and labels of the cluster."""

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
from agent.cli.backup_folder import name_at, surplus
from agent.cli.backup_key import ask_key, keep_key, key_in
from agent.cli.host_flag import add_host_flag, socket_of
from agent.cli.table import table
from agent.own_program import build_command
from api.errors import InvalidArgument, SkepError, Unavailable, Unsupported
from process.atomic_files import fsync_paths

KEY_HEADER = "Skep-Backup-Key"
_CHUNK_BYTES = 1 << 20


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the verbs."""
    common = argparse.ArgumentParser(add_help=False)
    add_host_flag(common, "the daemon's or a manager's")
    verbs = parser.add_subparsers(dest="verb", metavar="VERB", required=True)
    parents = [common]
    status = verbs.add_parser(
        "status", parents=parents, help="show the managers: the leader, and each one's progress"
    )
    status.add_argument("--json", action="store_true", help="all of it, for programs")
    backup = verbs.add_parser(
        "backup", parents=parents, help="write the cluster's whole state to a file"
    )
    add_backup_arguments(backup)
    verify = verbs.add_parser(
        "verify", parents=parents, help="verify a backup by reading all of it"
    )
    verify.add_argument("file", type=Path, metavar="FILE")
    restore = verbs.add_parser("restore", parents=parents, help="create a cluster from a backup")
    restore.add_argument("file", type=Path, metavar="FILE")
    for verb in (restore, verify):
        verb.add_argument(
            "--key-file", type=Path, metavar="FILE", help="the key that the backup was made with"
        )
    label = verbs.add_parser(
        "label", parents=parents, help="set labels of the cluster, such as skep.rebalance=auto"
    )
    label.add_argument("labels", nargs="+", metavar="KEY=VALUE")
    for flag in ("--advertise-addr", "--listen-addr", "--data-path-addr"):
        restore.add_argument(flag, default="", metavar="ADDRESS", help="as of docker swarm init")


def add_backup_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the target and the flags of a backup."""
    parser.add_argument(
        "file", type=Path, metavar="FILE", help="a file, or a folder for dated files"
    )
    parser.add_argument(
        "--keep",
        type=int,
        metavar="N",
        help="in a folder: check the new backup, then delete all but the newest N",
    )
    parser.add_argument(
        "--key-file",
        type=Path,
        metavar="FILE",
        help="the file with the key for your backups; the first one creates it",
    )


def run(parsed: argparse.Namespace) -> int:
    """Carry out the verb."""
    try:
        _VERBS[parsed.verb](parsed, socket_of(parsed.host))
    except SkepError as error:
        sys.stderr.write(f"skep cluster {parsed.verb}: {error.message}\n")
        return 1
    return 0


def _status(parsed: argparse.Namespace, socket: Path) -> None:
    with send_request(socket, "GET", "/cluster/status") as answer:
        content = answer.read()
    if parsed.json:
        sys.stdout.write(content.decode())
        return
    found = msgspec.json.decode(content)
    quorum = "has a quorum" if found["HasQuorum"] else "HAS NO QUORUM"
    sys.stdout.write(f"Cluster {found['ClusterID']}: {quorum}, term {found['Term']}\n")
    for line in table([_HEADINGS, *map(_row, found["Members"])]):
        sys.stdout.write(f"{line}\n")


_HEADINGS = ("NODE", "HOSTNAME", "ADDRESS", "STATE", "COMMIT", "APPLIED", "LAG", "VERSION")


def _row(member: dict[str, Any]) -> Sequence[str]:
    state = "leader" if member["IsLeader"] else "voter" if member["IsVoter"] else "learner"
    if not member["IsReachable"]:
        state = f"{state}, unreachable"
    figures = ("CommitIndex", "AppliedIndex", "Lag", "Version")
    shown = [str(member[name]) if member["IsReachable"] else "-" for name in figures]
    return (member["NodeID"], member["Hostname"], member["Address"], state, *shown)


def _backup(parsed: argparse.Namespace, socket: Path) -> None:
    """Write a backup and its key.

    The file has a temporary name until both are complete.
    """
    target, key_file = parsed.file, parsed.key_file
    folder = target if target.is_dir() else None
    if parsed.keep is not None and (folder is None or key_file is None or parsed.keep < 1):
        raise InvalidArgument("--keep needs a folder, a --key-file and a number from 1 on")
    if folder is not None:
        target = folder / name_at(datetime.now(UTC))
    if key_file is not None and key_file.resolve() == target.resolve():
        raise InvalidArgument("the backup and its key need two files")
    known = "" if key_file is None else key_in(key_file)
    temporary = target.with_name(f".{target.name}.part")
    try:
        key = _download(socket, temporary, known)
        if key_file is not None and not known:
            keep_key(key_file, key)
        temporary.replace(target)
        fsync_paths(target.parent)
    except OSError as error:
        raise Unavailable(
            f"cannot write {error.filename or target}: {error.strerror or error}"
        ) from error
    finally:
        with suppress(OSError):
            temporary.unlink(missing_ok=True)
    sys.stdout.write(f"Wrote {target}. It has every secret of the cluster, encrypted.\n")
    if key_file is not None:
        sys.stdout.write(f"Its key is in {key_file}: keep it elsewhere.\n")
    else:
        sys.stdout.write(
            f"Its key is stored nowhere; without it, the file is worthless:\n\n{key}\n"
        )
    if folder is not None and parsed.keep is not None:
        _check(target, key)
        for name in surplus((each.name for each in folder.iterdir()), parsed.keep):
            (folder / name).unlink()


def _verify(parsed: argparse.Namespace, _: Path) -> None:
    _check(parsed.file, ask_key(parsed.key_file))


def _check(file: Path, key: str) -> None:
    """Verify the backup with a program of the managers. Errors: InvalidArgument with its reason."""
    done = subprocess.run(
        build_command("manager.check_backup", [str(file)]),
        input=key.encode(),
        capture_output=True,
        check=False,
    )
    try:
        found = msgspec.json.decode(done.stdout, type=dict[str, Any])
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"{file}: cannot be checked: {done.stderr.decode()}") from error
    if "error" in found:
        raise InvalidArgument(f"{file}: {found['error']}")
    parts = ", ".join(f"{count} {name}" for name, count in found.items() if name != "cluster")
    sys.stdout.write(f"{file} can be restored: cluster {found['cluster']}, {parts}.\n")


def _download(socket: Path, file: Path, known: str) -> str:
    """Write a backup to a file, encrypted with the known key if there is one; return its key."""
    with send_request(
        socket, "GET", "/cluster/backup", headers={KEY_HEADER: known} if known else {}
    ) as answer:
        key = str(answer.headers[KEY_HEADER])
        if known and key != known:
            raise Unsupported(
                "this manager seals each backup under a key of its own, as older ones do: name a "
                "--key-file that does not exist yet"
            )
        with open(file, "wb", opener=_private) as opened:
            while chunk := answer.read(_CHUNK_BYTES):
                opened.write(chunk)
            opened.flush()
            os.fsync(opened.fileno())
    return key


def _restore(parsed: argparse.Namespace, socket: Path) -> None:
    order = {
        "Path": str(parsed.file.absolute()),
        "Key": ask_key(parsed.key_file),
        "AdvertiseAddr": parsed.advertise_addr,
        "ListenAddr": parsed.listen_addr,
        "DataPathAddr": parsed.data_path_addr,
    }
    with send_request(socket, "POST", "/cluster/restore", order) as answer:
        node_id = msgspec.json.decode(answer.read())
    sys.stdout.write(
        f"The cluster is restored with this node ({node_id}) as its only manager.\n"
        "The other managers have to leave (docker swarm leave --force), and to join again; so have "
        "workers, unless they know this manager's address. This node has the labels that it had; "
        "those of the other managers are gone (the daemon's log names them), set them again.\n"
    )


def _label(parsed: argparse.Namespace, socket: Path) -> None:
    """Add labels to the cluster's, replacing those with the same names."""
    if odd := [each for each in parsed.labels if not each.partition("=")[0] or "=" not in each]:
        raise InvalidArgument(f"{odd[0]} is no KEY=VALUE")
    with send_request(socket, "GET", "/swarm") as answer:
        swarm = msgspec.json.decode(answer.read())
    spec = swarm["Spec"]
    fresh = dict(each.split("=", 1) for each in parsed.labels)
    labels = {**(spec.get("Labels") or {}), **fresh}
    target = f"/swarm/update?version={swarm['Version']['Index']}"
    with send_request(socket, "POST", target, {**spec, "Labels": labels}):
        pass


_VERBS = {
    "status": _status,
    "backup": _backup,
    "restore": _restore,
    "label": _label,
    "verify": _verify,
}


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
