"""`skep volume backups` and `restore`: list the snapshots of volumes, and bring one back."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from typing import Final

from skep.api.progress import human_size
from skep.api.types.data.restores import (
    RESPONSE_TIMEOUT_S,
    PlannedVolume,
    RestorePlan,
    SnapshotList,
    SnapshotStatus,
    VolumeRestoreRequest,
)
from skep.api.types.data.volume_operations import (
    VolumeOperationKind,
    VolumeOperationPhase,
    VolumeOperationStatus,
)
from skep.client.command import Command, UsageError
from skep.client.commands.project.hints import with_volume_hint
from skep.client.commands.volumes.operations import add_follow_flags, follow_operations
from skep.client.connection.api_client import ApiClient, connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_error, print_lines, print_warnings
from skep.client.times import format_age_s, format_time, parse_age_ns, parse_point_in_time

_HEADINGS: Final = ("ID", "VOLUME", "TIME", "AGE", "SIZE", "KIND", "REPOSITORY")
_SHORT_ID_LENGTH: Final = 8


def add_repository_flag(parser: argparse.ArgumentParser) -> None:
    """Add --repository."""
    parser.add_argument(
        "--repository",
        default="",
        metavar="SECRET",
        help="read this repository, instead of the one that the labels name",
    )


def print_plan(args: argparse.Namespace, plan: RestorePlan) -> None:
    """Print the source, the age and the place of each volume's data, and any warnings."""
    if args.dry_run or not (args.quiet or args.detach):
        print_lines(_format_plan(plan, is_dry_run=args.dry_run))
    print_warnings(plan.Warnings)


def follow_restores(
    args: argparse.Namespace, api: ApiClient, plans: Sequence[RestorePlan]
) -> ExitCode:
    """Wait for the restores that have started."""
    operations = [
        VolumeOperationStatus(
            ID=plan.OperationID,
            Kind=VolumeOperationKind.RESTORE,
            Phase=VolumeOperationPhase.PREPARING,
        )
        for plan in plans
        if plan.OperationID
    ]
    return follow_operations(args, api, operations) if operations else ExitCode.OK


def _format_plan(plan: RestorePlan, *, is_dry_run: bool) -> Iterator[str]:
    verb = "would restore" if is_dry_run else "restoring"
    for volume in plan.Volumes:
        if volume.Node and not (volume.Snapshot or volume.Copy):
            action = "would create" if is_dry_run else "creating"
            yield f"{action} an empty {volume.Name} on {volume.Node}, which its member fills"
        else:
            node = volume.Node or plan.Node
            yield f"{verb} {volume.Name} on {node} from {_format_source(volume)}"
        if is_dry_run and volume.LoadedBy:
            yield f"  a one-off task of {volume.LoadedBy} would load the dump"
        if is_dry_run and volume.Replaces:
            yield f"  the present data on {' and '.join(volume.Replaces)} would be kept as a copy"
    if plan.OtherNodes:
        action = "would get" if is_dry_run else "get"
        yield f"  the members on {', '.join(plan.OtherNodes)} {action} that data too"
    if is_dry_run and plan.Services and not plan.Problems:
        nodes = sorted({plan.Node, *plan.OtherNodes, *(v.Node for v in plan.Volumes if v.Node)})
        yield f"  {', '.join(plan.Services)} would start again on {', '.join(nodes)}"


def _format_source(volume: PlannedVolume) -> str:
    if volume.StandbyTime:
        age = format_age_s(volume.StandbyAgeSeconds)
        return f"the standby copy of {format_time(volume.StandbyTime)}: the data is {age} old"
    if (snapshot := volume.Snapshot) is None:
        return f"the copy {volume.Copy}"
    origin = "" if snapshot.Volume == volume.Name else f"{snapshot.Volume}, "
    return (
        f"the {'dump' if snapshot.IsDump else 'snapshot'} {snapshot.ID[:_SHORT_ID_LENGTH]} of "
        f"{origin}{format_time(snapshot.Time)}: the data is {format_age_s(snapshot.AgeSeconds)} old"
    )


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "volume", metavar="VOLUME", nargs="?", default="", help="a volume (default: all)"
    )
    add_repository_flag(parser)
    add_format_flags(parser, quiet_help="print only the snapshots' ids")


def _list(args: argparse.Namespace) -> ExitCode:
    query = {"volume": args.volume, "repository": args.repository}
    listing = connect(args).get(
        "/cluster/volume-snapshots", SnapshotList, query=query, timeout_s=RESPONSE_TIMEOUT_S
    )
    if listing.Snapshots or not listing.Failures:
        print_listing(args, listing.Snapshots, _HEADINGS, _format_row)
    for failure in listing.Failures:
        print_error(f"{args.prog}: {failure}")
    if not (listing.Snapshots or listing.Failures or args.repository):
        print_error(
            f"{args.prog}: if the backups are in another repository, such as that of a removed "
            "stack, create its secret again, and name it with --repository. For the backups of a "
            "former scope, first run `skep volume hand-over`"
        )
    return ExitCode.FAILED if listing.Failures else ExitCode.OK


def _format_row(snapshot: SnapshotStatus) -> tuple[str, ...]:
    origin = f" (by the cluster {snapshot.Cluster[:12]})" if snapshot.Cluster else ""
    result = " (proven)" * snapshot.IsProven + " (failed a restore)" * snapshot.HasFailed
    return (
        snapshot.ID[:_SHORT_ID_LENGTH],
        snapshot.Volume,
        format_time(snapshot.Time),
        format_age_s(snapshot.AgeSeconds),
        "empty" if snapshot.IsEmpty else human_size(snapshot.SizeBytes),
        ("dump" if snapshot.IsDump else "files") + " (incomplete set)" * snapshot.IsIncomplete,
        snapshot.Repository + origin + result,
    )


def _add_restore_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volume", metavar="VOLUME", help="the volume that was backed up")
    sources = parser.add_mutually_exclusive_group()
    sources.add_argument(
        "--at",
        type=_check_time,
        metavar="TIME",
        help="take the newest snapshot that is not after this time, such as 2h, 3d or "
        "'2026-01-31 12:00' (local time)",
    )
    sources.add_argument("--snapshot", metavar="ID", help="take this snapshot")
    sources.add_argument(
        "--from-copy", metavar="COPY", help="take a copy that a move or a restore has kept"
    )
    parser.add_argument("--as", dest="name", metavar="NAME", help="restore under another name")
    parser.add_argument(
        "--node", metavar="NODE", help="the node that gets the data (default: the volume's home)"
    )
    parser.add_argument(
        "--replace",
        action="store_true",
        help="replace the volume if it exists, and keep its present data as a copy",
    )
    parser.add_argument(
        "--only", action="store_true", help="leave out the other volumes of the same backup"
    )
    parser.add_argument(
        "--no-rollback",
        action="store_true",
        help="keep the restored data even if it differs from its dump, or the services fail on it",
    )
    add_repository_flag(parser)
    parser.add_argument("--cluster", metavar="ID", help="take a snapshot of another cluster")
    parser.add_argument(
        "--raw",
        action="store_true",
        help="save a dump as the file `dump` in the volume that --as names, instead of loading it",
    )
    parser.add_argument("--dry-run", action="store_true", help="show the plan, and change nothing")
    add_follow_flags(parser)


def _check_time(text: str) -> str:
    parse_point_in_time(text)
    return text


def _restore(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    for flag in ("snapshot", "from_copy", "name", "node", "cluster"):
        # An unset shell variable must not turn `--as "$NAME"` into a restore of the volume itself.
        if getattr(args, flag) == "":
            raise UsageError(f"--{'as' if flag == 'name' else flag.replace('_', '-')} is empty")
    request = VolumeRestoreRequest(
        Volume=args.volume,
        At=parse_point_in_time(args.at) if args.at else "",
        Snapshot=args.snapshot or "",
        Copy=args.from_copy or "",
        Cluster=args.cluster or "",
        Repository=args.repository,
        Node=args.node or "",
        As=args.name or "",
        Replace=args.replace,
        Raw=args.raw,
        Only=args.only,
        NoRollback=args.no_rollback,
        DryRun=args.dry_run,
    )
    # The leader counts an age back from the cluster's time. A leader of 0.4.0 takes `At`.
    age_ns = parse_age_ns(args.at or "")
    query = {"age": str(age_ns)} if age_ns else {}
    plan = api.post(
        "/cluster/volume-restores",
        RestorePlan,
        query=query,
        body=request,
        timeout_s=RESPONSE_TIMEOUT_S,
    )
    print_plan(args, plan)
    return follow_restores(args, api, [plan])


BACKUPS = Command(
    description="List the snapshots of a volume, or of all volumes, oldest first.",
    examples=("skep volume backups", "skep volume backups shop_rows"),
    add_arguments=_add_list_arguments,
    run=with_volume_hint(_list),
)
RESTORE = Command(
    description="Restore a volume and the volumes that were backed up with it, by default from "
    "their newest backup. The data is fetched while the services run, and they stop only for the "
    "switch. If they fail on the restored data, they get the old data back. A volume that exists "
    "needs --replace, and its data is kept as a copy.",
    examples=(
        "skep volume restore shop_rows --replace",
        "skep volume restore shop_rows --at '2026-01-31 12:00' --replace --dry-run",
        "skep volume restore shop_rows --as staging_rows",
        "skep volume restore shop_rows --from-copy shop_rows.replaced-k3x9q2mw --replace",
    ),
    add_arguments=_add_restore_arguments,
    run=with_volume_hint(_restore),
)
