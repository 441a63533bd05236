"""`skep cluster backup --repository`, and `skep cluster restore --repository-file`."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import suppress
from decimal import Decimal
from http import HTTPStatus
from pathlib import Path
from typing import Any

from skep.api.backup_repository import CLUSTER_KEY_VARIABLE, parse_repository
from skep.api.errors import InvalidArgument, SkepError, Unavailable
from skep.api.types.data.cluster_backups import (
    BackupChoice,
    ClusterBackupRequest,
    ReplacementResponse,
    RepositoryRestoreRequest,
    RestoredCluster,
    RestoreEvent,
)
from skep.api.types.data.volume_operations import VolumeOperationStatus
from skep.client.command import UsageError
from skep.client.commands.volumes.operations import follow_operations
from skep.client.connection.api_client import DEFAULT_TIMEOUT_S, ApiClient, ErrorResponse, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.tables import format_table
from skep.client.output.terminal import print_lines, print_warning
from skep.client.times import format_time, parse_since
from skep.process.times import SECOND_NS

_MAX_FILE_BYTES = 1 << 20


def back_up_to_repository(args: argparse.Namespace) -> ExitCode:
    """Start a backup of the cluster, and wait for its end."""
    api, request = connect(args), ClusterBackupRequest(Repository=args.repository)
    operation = api.post("/cluster/backups", VolumeOperationStatus, body=request)
    return follow_operations(argparse.Namespace(**vars(args), detach=False), api, [operation])


def add_repository_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that choose a backup in a repository."""
    parser.add_argument(
        "--repository-file",
        type=Path,
        metavar="FILE",
        help="take the backup from a restic repository: FILE, on this machine, has its secret",
    )
    parser.add_argument(
        "--at",
        type=parse_since,
        metavar="TIME",
        help="take the newest backup up to this time, or at least this old, as in 2h",
    )
    parser.add_argument("--cluster", metavar="ID", help="if the repository has several clusters")
    parser.add_argument(
        "--allow-missing-images",
        action="store_true",
        help="accept a backup whose images are missing or damaged",
    )


def has_repository_file(args: argparse.Namespace) -> bool:
    """Return whether the backup is in a repository, not in a file. Errors: UsageError."""
    if (args.file is None) == (args.repository_file is None):
        raise UsageError("name either a FILE or a --repository-file")
    if args.file is None and args.key_file is not None:
        raise UsageError(f"a repository's key is the line {CLUSTER_KEY_VARIABLE} in its file")
    has_choice = args.at is not None or args.cluster is not None or args.allow_missing_images
    if args.file is not None and has_choice:
        raise UsageError("--at, --cluster and --allow-missing-images need --repository-file")
    return args.file is None


def read_repository_file(file: Path) -> bytes:
    """Return the content of a repository's file, with a cluster key. Errors: InvalidArgument."""
    try:
        with file.open("rb") as stream:
            content = stream.read(_MAX_FILE_BYTES)
        _, cluster_key = parse_repository(content)
    except OSError as error:
        raise InvalidArgument(f"cannot read {file}: {error.strerror}") from error
    except InvalidArgument as error:
        raise InvalidArgument(f"{file}: {error.message}") from error
    if not cluster_key:
        raise InvalidArgument(
            f"{file} does not set {CLUSTER_KEY_VARIABLE}, which decrypts the cluster's state"
        )
    return content


def read_choice(args: argparse.Namespace) -> BackupChoice:
    """Return the backup that the flags choose."""
    return BackupChoice(
        AtNs=max(int(Decimal(args.at) * SECOND_NS), 1) if args.at else 0,
        ClusterID=args.cluster or "",
        AllowMissingImages=args.allow_missing_images,
    )


def restore_from_repository(api: ApiClient, args: argparse.Namespace) -> None:
    """Let the node restore the cluster, and print the next steps."""
    request = RepositoryRestoreRequest(
        Repository=read_repository_file(args.repository_file),
        Choice=read_choice(args),
        AdvertiseAddr=args.advertise_addr,
        ListenAddr=args.listen_addr,
        DataPathAddr=args.data_path_addr,
    )
    timeout_s = args.timeout or DEFAULT_TIMEOUT_S
    path = "/cluster/restore-repository"
    for event in api.stream(path, RestoreEvent, "POST", body=request, timeout_s=timeout_s):
        if event.Error:
            raise InvalidArgument(event.Error)
        print_event(event)
        if event.Result is not None:
            print_lines(_describe_restore(event.Result, _fetch_join_command(api)))
            return
    raise Unavailable("the daemon has not finished its response: see `docker info`")


def print_event(event: RestoreEvent) -> None:
    """Print the progress or the warning of a restore."""
    if event.Warning:
        print_warning(event.Warning)
    if event.Message:
        print_lines([event.Message])


def replace_former_nodes(api: ApiClient, *, is_quiet: bool) -> bool:
    """Let new nodes take the places of a restored cluster's; return whether backups are paused."""
    try:
        response = api.post("/cluster/former-nodes/replace", ReplacementResponse)
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.FORBIDDEN:  # a team recovers only its own volumes
            raise
        return False
    for node in () if is_quiet else response.Nodes:
        labels = f", and has its labels {_format_labels(node.Labels)}" if node.Labels else ""
        print_lines([f"{node.Hostname} replaces the former node of that name{labels}"])
    return response.AreBackupsPaused


def _format_labels(labels: dict[str, str]) -> str:
    return ",".join(f"{key}={value}" for key, value in sorted(labels.items()))


def _describe_restore(result: RestoredCluster, join_command: str) -> Iterator[str]:
    yield (
        f"The cluster is restored as of {format_time(result.Time)}, with this node "
        f"({result.NodeID}) as its only manager. It had these nodes:"
    )
    rows = [
        (
            node.Hostname,
            node.Role,
            _format_labels(node.Labels) or "-",
            ",".join(node.Volumes) or "-",
        )
        for node in result.Nodes
    ]
    yield from ("", *format_table([("HOSTNAME", "ROLE", "LABELS", "DATA"), *rows]), "")
    yield "1. Join new machines. Step 2 gives each the labels of the former node with its hostname."
    for name, count in result.Groups.items():
        yield f"   {name} needs {count} nodes in all, one for each member."
    yield f"     {join_command}"
    yield "2. Restore the volumes. Until then, their services wait."
    if result.Groups:
        yield "   A rebuild loses the writes that only a group's lost members have."
    yield "     skep node recover --all" + "".join(f" --rebuild {name}" for name in result.Groups)
    yield "3. Resume backups and takeovers. Until then, no schedule writes or deletes a snapshot."
    yield f"     skep cluster backup --repository {result.Repository}".rstrip()
    if result.IsAutolocked:
        yield ""
        yield "The swarm is autolocked, so a restart needs its key: `docker swarm unlock-key`."


def _fetch_join_command(api: ApiClient) -> str:
    with suppress(SkepError, LookupError):  # the restored policy may not know this user
        token = api.get("/swarm", dict[str, Any])["JoinTokens"]["Worker"]
        address = api.get("/info", dict[str, Any])["Swarm"]["RemoteManagers"][0]["Addr"]
        return f"docker swarm join --token {token} {address}"
    return "docker swarm join-token worker"
