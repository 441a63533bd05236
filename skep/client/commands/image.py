"""`skep image`: list the images of all nodes, and remove those that the swarm no longer needs."""

from __future__ import annotations

import argparse
import json
from collections.abc import Sequence

from skep.api.errors import Unavailable
from skep.api.ids import short_id
from skep.api.labels.value_types import parse_duration
from skep.api.types.distribution.image_cleanup import (
    ClusterImage,
    ClusterImageList,
    NodeFailure,
    NodePruneReport,
    RemovedImage,
)
from skep.client.command import Command
from skep.client.commands.monitoring.top_format import format_bytes
from skep.client.connection.api_client import connect
from skep.client.core.names import join_names
from skep.client.filters import add_filter_flag, group_filters
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.tables import format_table
from skep.client.output.terminal import print_lines

_HEADINGS = ("NAME", "DIGEST", "SIZE", "SOURCE", "NODES", "USER'S ON", "NEEDED BY")
_MAX_NAMES = 3
# The manager limits its wait for each node. These limits allow for a thousand slow nodes.
_LIST_TIMEOUT_S = 300.0
_PRUNE_TIMEOUT_S = 3600.0


def _add_node_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--node", action="append", metavar="NODE", help="only this node; may be repeated"
    )


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    _add_node_flag(parser)
    add_filter_flag(
        parser,
        "reference=PATTERN, service=NAME, source=registry|local, needed=true|false or "
        "user=true|false",
    )
    add_format_flags(parser, quiet_help="print only the digests")


def _list(args: argparse.Namespace) -> None:
    query = {"node": args.node, "filters": json.dumps(group_filters(args.filter))}
    listing = connect(args).get(
        "/cluster/images", ClusterImageList, query=query, timeout_s=_LIST_TIMEOUT_S
    )
    images = listing.Images
    if args.quiet:
        images = [*{image.Digest: image for image in images}.values()]
    print_listing(args, images, _HEADINGS, _format_row, key=lambda image: image.Digest)
    _raise_for_failures("the list lacks the images of", listing.Failures)


def _format_row(image: ClusterImage) -> tuple[str, ...]:
    name = format_names([image.Name, *image.Tags[1:]]) if image.Name else "<none>"
    needs = [*image.Services, *(f"rollback of {service}" for service in image.Rollbacks)]
    if image.Containers and not image.Services:
        needs.append(_count(image.Containers, "container"))
    return (
        f"{name} (in {image.Namespace})" if image.Namespace else name,
        short_id(image.Digest),
        format_bytes(image.Size),
        image.Source,
        format_names(image.Nodes),
        format_names(image.UserNodes),
        format_names(needs),
    )


def format_names(names: Sequence[str]) -> str:
    """Join the first few names for a table's cell, and count the others."""
    return join_names(names, _MAX_NAMES) or "-"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def _add_prune_arguments(parser: argparse.ArgumentParser) -> None:
    _add_node_flag(parser)
    parser.add_argument(
        "--unused-for",
        type=_check_duration,
        metavar="DURATION",
        help="keep the images that were used within this time, such as 24h or 7d",
    )
    parser.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    add_format_flags(parser)


def _check_duration(text: str) -> str:
    if parse_duration(text) is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write 90m, 24h or 7d")
    return text


def _prune(args: argparse.Namespace) -> None:
    query = {"node": args.node, "unused-for": args.unused_for, "dry-run": int(args.dry_run)}
    reports = connect(args).post(
        "/cluster/images/prune", list[NodePruneReport], query=query, timeout_s=_PRUNE_TIMEOUT_S
    )
    removals = [(r.Node, *_format_removal(image)) for r in reports for image in r.Images]
    if removals and not args.format:
        heading = "WOULD REMOVE" if args.dry_run else "REMOVED"
        print_lines([*format_table([("NODE", heading, "ID", "SIZE"), *removals]), ""])
    headings = ("NODE", "IMAGES", "RECLAIMABLE" if args.dry_run else "RECLAIMED")
    print_listing(args, reports, headings, _format_report)
    failures = [NodeFailure(Node=r.Node, Error=r.Error) for r in reports if r.Error]
    _raise_for_failures("unneeded images may remain on", failures)


def _format_removal(image: RemovedImage) -> tuple[str, ...]:
    size = "only the tag" if image.IsTagOnly else format_bytes(image.SpaceReclaimed)
    return image.Name or "<none>", short_id(image.ID), size


def _format_report(report: NodePruneReport) -> tuple[str, ...]:
    if report.Error and not report.Images:
        return report.Node, "?", "?"
    count = sum(not image.IsTagOnly for image in report.Images)
    return report.Node, str(count), format_bytes(report.SpaceReclaimed)


def _raise_for_failures(prefix: str, failures: Sequence[NodeFailure]) -> None:
    if failures:
        raise Unavailable(f"{prefix} {describe_failures(failures)}")


def describe_failures(failures: Sequence[NodeFailure]) -> str:
    """Name the nodes that have failed, with each distinct error once."""
    names_by_error: dict[str, list[str]] = {}
    for failure in failures:
        names_by_error.setdefault(failure.Error, []).append(failure.Node)
    return "; ".join(f"{', '.join(names)} ({error})" for error, names in names_by_error.items())


LS = Command(
    description="List the images of all nodes, and the services, rollbacks and containers that "
    "need them. SOURCE is `local` for an image that is in no registry. USER'S ON names the nodes "
    "where a user has pulled, tagged, loaded or built the image; they never remove it.\n\n"
    "The command exits with 1 if a node does not answer, after it has listed the others.",
    examples=(
        "skep image ls",
        "skep image ls --node node2 --filter needed=false",
        "skep image ls --format '{{.Name}} {{.Nodes}}'",
    ),
    add_arguments=_add_list_arguments,
    run=_list,
)
PRUNE = Command(
    description="Remove the images that nodes have fetched or built for the swarm, and that no "
    "container, service or rollback needs. An image that a user has pulled, tagged, loaded or "
    "built on a node stays there.\n\n"
    "The command exits with 1 if a node fails or does not answer, after it has pruned the others.",
    examples=("skep image prune --dry-run", "skep image prune --node node2 --unused-for 24h"),
    add_arguments=_add_prune_arguments,
    run=_prune,
)
