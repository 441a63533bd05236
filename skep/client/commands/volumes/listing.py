"""`skep volume ls` and `skep volume prune`: the volumes of all nodes, and their kept copies."""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections import defaultdict
from collections.abc import Sequence

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5_data import TRIAL_RESTORES
from skep.api.errors import Conflict, InvalidArgument, Unavailable
from skep.api.labels.value_types import parse_duration
from skep.api.types.data.volume_listing import (
    CopyOutcome,
    CopyPruneRequest,
    ListedCopy,
    ListedVolume,
    PrunedCopy,
    VolumeListing,
)
from skep.client.command import Command
from skep.client.commands.image import describe_failures, format_names
from skep.client.commands.monitoring.top_format import format_bytes
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.node import is_change_disabled
from skep.client.core.listing_rows import format_age
from skep.client.filters import add_filter_flag, group_filters
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.tables import format_table
from skep.client.output.terminal import ask, print_lines, print_warning

_HEADINGS = ("NAME", "SIZE", "SERVICES", "HOME", "COPIES", "LAST BACKUP")
_PRUNE_HEADINGS = ("NODE", "COPY", "SIZE", "KEPT", "STATE")
# The manager limits its wait for each node. These limits allow for a thousand slow nodes.
_LIST_TIMEOUT_S = 300.0
_PRUNE_TIMEOUT_S = 3600.0


def add_members_flag(parser: argparse.ArgumentParser) -> None:
    """Add --all, which `wants_groups` reads."""
    parser.add_argument(
        "-a",
        "--all",
        action="store_true",
        help="list each member of a replication group, as -q and --format do",
    )


def wants_groups(args: argparse.Namespace) -> bool:
    """Return whether a listing may have one row for the members of a replication group."""
    return not (args.all or args.quiet or args.format)


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    add_members_flag(parser)
    add_filter_flag(
        parser,
        "name=PATTERN, stack=NAME, service=NAME, node=NAME, home=true|false, copies=true|false or "
        "backup=true|false",
    )
    add_format_flags(parser, quiet_help="print only the names", json_help="as --format json")


def _list(args: argparse.Namespace) -> None:
    args.format = "json" if args.json else args.format
    query = {"filters": json.dumps(group_filters(args.filter))}
    query |= {"groups": "true"} if wants_groups(args) else {}
    api = connect(args)
    listing = api.get("/cluster/volumes", VolumeListing, query=query, timeout_s=_LIST_TIMEOUT_S)
    columns = {}
    if any(v.LastProven for v in listing.Items) or not is_change_disabled(api, TRIAL_RESTORES):
        columns["PROVEN"] = _format_proof
    if any(v.Standby.Node or v.Standby.Problem for v in listing.Items):
        columns["STANDBY"] = _format_standby

    def format_row(volume: ListedVolume) -> tuple[str, ...]:
        return *_format_row(volume), *(format_cell(volume) for format_cell in columns.values())

    print_listing(args, listing.Items, (*_HEADINGS, *columns), format_row)
    if listing.Failures:
        reasons = describe_failures(listing.Failures)
        print_warning(f"the list has no sizes, and only the last known volumes, of {reasons}")


def _format_row(volume: ListedVolume) -> tuple[str, ...]:
    backup = format_age(volume.LastBackup, time.time_ns()) if volume.LastBackup else "never"
    if volume.BackupProblem:
        backup += f" ({volume.BackupProblem.removeprefix('backup-')})"
    copies = format_names([*map(_format_copy, _join_copies(volume.Copies))])
    return (
        volume.Name,
        _format_size(volume.Size),
        format_names(volume.Services),
        _format_home(volume) + " (uncleaned copy)" * volume.IsUncleaned,
        copies,
        backup,
    )


def _format_home(volume: ListedVolume) -> str:
    if volume.Members:
        return ", ".join((m.Home or "none") + " (missing)" * m.IsMissing for m in volume.Members)
    if not volume.Home:
        return f"none (on {format_names(volume.Nodes)})" if volume.Nodes else "none"
    return volume.Home if volume.Nodes else f"{volume.Home} (missing)"


def _format_proof(volume: ListedVolume) -> str:
    proven = format_age(volume.LastProven, time.time_ns()) if volume.LastProven else "never"
    return proven + " (files only)" * volume.IsFilesOnly


def _format_standby(volume: ListedVolume) -> str:
    standby = volume.Standby
    age = format_age(standby.Time, time.time_ns()) if standby.Time else "incomplete"
    text = f"{standby.Node}, {age}" if standby.Node else "none"
    return f"{text} ({standby.Problem.removeprefix('standby-')})" if standby.Problem else text


def _format_copy(copy: ListedCopy) -> str:
    size = "" if copy.Size is None else f", {format_bytes(copy.Size)}"
    return f"{copy.Node} ({'kept' if copy.IsKept else 'same name'}{size})"


def _join_copies(copies: Sequence[ListedCopy]) -> list[ListedCopy]:
    """Join the copies that one operation has kept of a replication group."""
    leaders = {copy.PartOf for copy in copies}
    sets: dict[str | int, list[ListedCopy]] = defaultdict(list)
    for index, copy in enumerate(copies):
        sets[copy.PartOf or (copy.Name if copy.Name in leaders else index)].append(copy)
    return [
        replace(
            min(parts, key=lambda copy: bool(copy.PartOf)),
            Node="+".join(dict.fromkeys(copy.Node for copy in parts)),
            Size=None if None in (sizes := [c.Size for c in parts]) else sum(filter(None, sizes)),
        )
        for parts in sets.values()
    ]


def _format_size(size_bytes: int | None) -> str:
    return "-" if size_bytes is None else format_bytes(size_bytes)


def _add_prune_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "volumes", nargs="*", metavar="VOLUME", help="only the copies of this volume, or this copy"
    )
    parser.add_argument(
        "--older-than",
        type=_parse_age_ns,
        default=0,
        metavar="DURATION",
        help="only the copies that have been kept for this long, such as 24h or 7d",
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask")
    parser.add_argument(
        "--force",
        action="store_true",
        help="also delete a copy that may be the last data of the named volume, or that an "
        "operation may need",
    )
    add_format_flags(parser)


def _parse_age_ns(text: str) -> int:
    age_ns = parse_duration(text)
    if age_ns is None or age_ns < 0:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write 90m, 24h or 7d")
    return age_ns


def _prune(args: argparse.Namespace) -> None:
    api = connect(args)
    request = CopyPruneRequest(Volumes=args.volumes, OlderThan=args.older_than, Force=args.force)
    if args.dry_run or args.yes:
        copies = _send_prune(api, replace(request, DryRun=args.dry_run))
    else:
        copies = _prune_after_asking(api, request)
    if copies or args.format:
        print_listing(
            args,
            copies if args.format else _join_outcomes(copies),
            _PRUNE_HEADINGS,
            _format_outcome,
        )
    else:
        print_lines(["There is no kept copy to delete."])
    outcomes = [copy.Outcome for copy in copies]
    if count := outcomes.count(CopyOutcome.FAILED):
        raise Unavailable(f"{count} of {len(copies)} copies were not deleted")
    if CopyOutcome.SPARED in outcomes and args.volumes and not args.dry_run:
        raise Conflict("copies that may be needed were spared: --force deletes them too")


def _prune_after_asking(api: ApiClient, request: CopyPruneRequest) -> list[PrunedCopy]:
    """Show the removable copies, and delete only those."""
    planned = _send_prune(api, replace(request, DryRun=True))
    removable = [copy for copy in planned if copy.Outcome is CopyOutcome.REMOVABLE]
    if not removable:
        return planned
    rows = map(_format_outcome, _join_outcomes(planned))
    print_lines(format_table([_PRUNE_HEADINGS, *rows]), sys.stderr)
    if not ask(f"Delete {_count_copies(_join_outcomes(removable))} for good?"):
        raise InvalidArgument("nothing was deleted: answer with y, or use --yes")
    spared = [copy for copy in planned if copy.Outcome is CopyOutcome.SPARED]
    confirmed = replace(request, IDs=[copy.ID for copy in removable])
    return [*_send_prune(api, confirmed), *spared]


def _count_copies(copies: Sequence[PrunedCopy]) -> str:
    return "1 copy" if len(copies) == 1 else f"{len(copies)} copies"


def _send_prune(api: ApiClient, request: CopyPruneRequest) -> list[PrunedCopy]:
    return api.post(
        "/cluster/volumes/prune", list[PrunedCopy], body=request, timeout_s=_PRUNE_TIMEOUT_S
    )


def _join_outcomes(copies: Sequence[PrunedCopy]) -> list[PrunedCopy]:
    """Join the copies of a replication group that have the same outcome."""
    joined = {
        (copy.NodeID, copy.Name): copy
        for outcome in CopyOutcome
        for copy in _join_copies([c.Copy for c in copies if c.Outcome is outcome])
    }
    keyed = (((pruned.Copy.NodeID, pruned.Copy.Name), pruned) for pruned in copies)
    return [replace(pruned, Copy=joined[key]) for key, pruned in keyed if key in joined]


def _format_outcome(pruned: PrunedCopy) -> tuple[str, ...]:
    copy, state = pruned.Copy, str(pruned.Outcome)
    if pruned.Reason:
        is_forced = pruned.Outcome in (CopyOutcome.REMOVABLE, CopyOutcome.REMOVED)
        state += f", although {pruned.Reason}" if is_forced else f": {pruned.Reason}"
    age = format_age(copy.KeptAt, time.time_ns()) if copy.KeptAt else "-"
    return copy.Node, copy.Name, _format_size(copy.Size), age, state


LS = Command(
    description="List the named volumes of all nodes: their size, the services that mount them, "
    "their home node, the copies that are left elsewhere, the last good backup, and when a trial "
    "restore has last proven one. Standby copies add a column with their nodes and ages.\n\n"
    "A replication group is one volume, with the homes of all members and the size of one. "
    "A volume shows no size while its node is unreachable or still measuring it.",
    examples=(
        "skep volume ls",
        "skep volume ls --filter home=true --filter backup=false",
        "skep volume ls --format '{{.Name}} {{.Home}} {{.LastBackup}}'",
    ),
    add_arguments=_add_list_arguments,
    run=_list,
)
PRUNE = Command(
    description="Delete the copies that moves and restores have kept. The command shows them, and "
    "asks first. It deletes no other volume, and spares a copy while its volume is missing, is on "
    "a node that does not answer, or is being moved, backed up or restored. The copy of a "
    "recovered node (`VOLUME.lost-ID`) is deleted only if you name it, or with --force.\n\n"
    "The copies that one operation has kept of a replication group count as one.\n\n"
    "It exits with 1 if a deletion fails, or if it spares a copy of a volume that you have named.",
    examples=(
        "skep volume prune --dry-run",
        "skep volume prune shop_rows",
        "skep volume prune --older-than 7d --yes",
    ),
    add_arguments=_add_prune_arguments,
    run=_prune,
)
