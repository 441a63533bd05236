"""`skep cluster backup` and `restore`, with a file. `repository.py` has the repository."""

from __future__ import annotations

import argparse
import os
import sys
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from skep.api.errors import InvalidArgument, SkepError, Unavailable, Unsupported
from skep.api.types.swarm import LocalNodeState
from skep.client.command import Command, UsageError
from skep.client.command_table import import_node_module
from skep.client.commands.cluster.backup_key import (
    add_key_file_flag,
    read_existing_key,
    read_or_prompt_key,
    save_key,
)
from skep.client.commands.cluster.repository import (
    add_repository_flags,
    back_up_to_repository,
    has_repository_file,
    restore_from_repository,
)
from skep.client.connection.api_client import DEFAULT_TIMEOUT_S, ApiClient, connect, read_chunks
from skep.client.core.backup_folder import format_backup_name, select_backups_to_prune
from skep.client.core.diagnosis import SystemInfoView
from skep.client.exit_codes import ExitCode
from skep.client.output.terminal import print_lines, print_warning
from skep.client.waiting import add_timeout_flag
from skep.process.atomic_files import fsync_paths

KEY_HEADER = "Skep-Backup-Key"
_TIMEOUT_HELP = f"fail if the manager is silent for this long (default: {DEFAULT_TIMEOUT_S:g}s)"


def _add_backup_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        type=Path,
        nargs="?",
        metavar="FILE",
        help="a file, or a directory for dated backups",
    )
    parser.add_argument(
        "--repository",
        nargs="?",
        const="",
        metavar="SECRET",
        help="write the state and the local images to a restic repository instead of a file "
        "(default: the swarm's skep.backup.repository)",
    )
    parser.add_argument(
        "--keep",
        type=int,
        metavar="N",
        help="with a directory, on Linux: verify the new backup, then delete all but the newest N",
    )
    add_key_file_flag(parser, "file with the encryption key; the first backup creates it")
    add_timeout_flag(parser, _TIMEOUT_HELP)


def _back_up(args: argparse.Namespace) -> ExitCode:
    if (args.file is None) == (args.repository is None):
        raise UsageError("name either a FILE or --repository")
    if args.repository is None:
        _back_up_to_file(args)
        return ExitCode.OK
    if args.keep is not None or args.key_file is not None:
        raise UsageError(
            "--keep and --key-file are for files: a repository has the label skep.backup.keep, "
            "and SKEP_CLUSTER_KEY in its secret"
        )
    return back_up_to_repository(args)


def _back_up_to_file(args: argparse.Namespace) -> None:
    target, key_file, verifier = args.file, args.key_file, None
    if args.keep is not None:
        if not target.is_dir() or key_file is None or args.keep < 1:
            raise InvalidArgument("--keep needs a directory, a --key-file, and N >= 1")
        verifier = import_node_module("agent.cli.verify_command", "--keep")
    if target.is_dir():
        target /= format_backup_name(datetime.now(UTC))
    key = write_backup(connect(args), target, key_file, args.timeout)
    print_lines([f"Wrote {target}. It has every secret of the cluster, encrypted."])
    if key_file is not None:
        print_lines([f"Its key is in {key_file}: keep it elsewhere."])
    else:
        print_lines(["Its key is stored nowhere; without it, the file is worthless:", "", key])
    if verifier is not None:
        verifier.verify_backup(target, key)
        for name in select_backups_to_prune(os.listdir(target.parent), args.keep):
            (target.parent / name).unlink()


def write_backup(
    api: ApiClient, target: Path, key_file: Path | None, timeout_s: float | None = None
) -> str:
    """Write a backup and its key, and return the key.

    The backup keeps a temporary name until both it and the key have been written.
    """
    if key_file is not None and key_file.resolve() == target.resolve():
        raise InvalidArgument("the backup and its key must be different files")
    existing_key = "" if key_file is None else read_existing_key(key_file)
    temporary_path = target.with_name(f".{target.name}.part")
    try:
        key = _download(api, temporary_path, existing_key, timeout_s)
        if key_file is not None and not existing_key:
            save_key(key_file, key)
        temporary_path.replace(target)
        if sys.platform != "win32":  # Windows cannot open a directory to fsync it
            fsync_paths(target.parent)
    except OSError as error:
        raise Unavailable(
            f"cannot write {error.filename or target}: {error.strerror or error}"
        ) from error
    finally:
        with suppress(OSError):
            temporary_path.unlink(missing_ok=True)
    return key


def _download(api: ApiClient, file: Path, existing_key: str, timeout_s: float | None) -> str:
    """Download a backup to a file, and return its key: `existing_key` if given, else a new key."""
    with api.open(
        "GET",
        "/cluster/backup",
        headers={KEY_HEADER: existing_key} if existing_key else {},
        timeout_s=timeout_s or DEFAULT_TIMEOUT_S,
    ) as response:
        key = response.headers.get(KEY_HEADER)
        if not key:
            raise Unsupported(f"the response lacks {KEY_HEADER}: a proxy must pass this header on")
        if existing_key and key != existing_key:
            raise Unsupported(
                "this manager is of an older version, and encrypts each backup with a new key: "
                "name a --key-file that does not exist yet"
            )
        with open(file, "wb", opener=_open_private) as stream:
            stream.writelines(read_chunks(response))
            stream.flush()
            os.fsync(stream.fileno())
    return key


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _add_restore_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file", nargs="?", metavar="FILE", help="the backup, on the node that restores it"
    )
    add_key_file_flag(parser)
    add_repository_flags(parser)
    for flag in ("--advertise-addr", "--listen-addr", "--data-path-addr"):
        parser.add_argument(
            flag, default="", metavar="ADDRESS", help=f"same as {flag} of docker swarm init"
        )
    add_timeout_flag(parser, _TIMEOUT_HELP)


def _restore(args: argparse.Namespace) -> None:
    is_from_repository = has_repository_file(args)
    api = connect(args)
    (restore_from_repository if is_from_repository else _restore_from_file)(api, args)
    with suppress(SkepError):  # most clusters have no policy, and the restore has succeeded anyway
        api.get("/cluster/access", object)
        print_warning(
            "the access policy, users and credentials are those of the backup: apply your current "
            "policy, and repeat any later `skep user revoke`, `skep user rm` and `skep token rm`"
        )


def _restore_from_file(api: ApiClient, args: argparse.Namespace) -> None:
    is_local = api.endpoint.scheme == "unix"
    if not is_local and not args.file.startswith("/"):
        raise InvalidArgument(
            f"{api.endpoint} reads the backup from its own disk: copy the file there, and name "
            "its absolute path"
        )
    path = str(Path(args.file).absolute()) if is_local else args.file.rstrip("/")
    is_folder = args.file.endswith("/") or (is_local and os.path.isdir(path))
    request = {
        "Path": f"{path}/" if is_folder else path,
        "Key": "" if is_folder else read_or_prompt_key(args.key_file),
        "AdvertiseAddr": args.advertise_addr,
        "ListenAddr": args.listen_addr,
        "DataPathAddr": args.data_path_addr,
    }
    timeout_s = args.timeout or DEFAULT_TIMEOUT_S
    node_id = api.post("/cluster/restore", str, body=request, timeout_s=timeout_s)
    if is_folder:
        print_lines([f"This node ({node_id}) is back in its swarm, as before it left."])
        if api.get("/info", SystemInfoView).Swarm.LocalNodeState == LocalNodeState.LOCKED:
            print_lines(["It is locked: run `docker swarm unlock`."])
        return
    advice = (
        "The other managers must leave (docker swarm leave --force) and join again; so must "
        "workers, unless they know this manager's address. This node keeps its labels; "
        "set those of the other managers again (the daemon's log lists them)."
    )
    print_lines(
        [f"The cluster is restored with this node ({node_id}) as its only manager.", advice]
    )


BACKUP = Command(
    description="Write the cluster's whole state to an encrypted file on this machine, while the "
    "cluster runs. Without --key-file, the key is printed once. A file has no images.\n\n"
    "With --repository, write the state and the images that are in no registry to a restic "
    "repository. Its secret needs a line SKEP_CLUSTER_KEY. Volumes have their own backups.",
    examples=(
        "skep cluster backup cluster.bak --key-file backup.key",
        "skep backup /var/backups/skep --key-file /etc/skep/backup.key --keep 14",
        "skep cluster backup --repository",
    ),
    add_arguments=_add_backup_arguments,
    run=_back_up,
)
RESTORE = Command(
    description="Create a cluster from a backup, on a node that is in no swarm, or on an only "
    "manager whose state is damaged. The node becomes the only manager. It reads FILE from its own "
    "disk; --key-file is read on this machine. To undo a manager's forced leave, name its folder "
    "in swarm-backups/ of the data root, with a slash at the end.\n\n"
    "With --repository-file, the node reads the state and the images from a restic repository. "
    "Then join new nodes, and restore the volumes with `skep node recover --all`. "
    "Add `--rebuild SERVICE` for each replication group.",
    examples=(
        "skep cluster restore cluster.bak --key-file backup.key --advertise-addr 10.0.0.1",
        "skep cluster restore --repository-file backups.env",
        "skep cluster restore --repository-file backups.env --at 2026-01-31T12:00:00Z",
    ),
    add_arguments=_add_restore_arguments,
    run=_restore,
)
