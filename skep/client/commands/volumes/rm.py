"""`skep volume rm`: delete volumes on any node."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from msgspec.structs import replace

from skep.api.types.data.volume_listing import VolumeRemoval, VolumeRemoveRequest
from skep.client.command import Command, UsageError
from skep.client.commands.monitoring.top_format import format_bytes
from skep.client.commands.project.hints import with_volume_hint
from skep.client.connection.api_client import connect
from skep.client.machines.plan import add_plan_flags, confirm_plan, print_plan
from skep.client.output.terminal import print_lines

_TIMEOUT_S = 3600.0


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("volumes", nargs="+", metavar="VOLUME", help="a volume of `skep volume ls`")
    parser.add_argument("--node", metavar="NODE", help="delete only the data on this node")
    add_plan_flags(parser)


def _remove(args: argparse.Namespace) -> None:
    if args.node == "":  # an unset shell variable must not select all nodes
        raise UsageError("--node is empty")
    api = connect(args)

    def send(request: VolumeRemoveRequest) -> VolumeRemoval:
        return api.post(
            "/cluster/volumes/remove", VolumeRemoval, body=request, timeout_s=_TIMEOUT_S
        )

    requests = [
        VolumeRemoveRequest(Volume=name, Node=args.node or "")
        for name in dict.fromkeys(args.volumes)
    ]
    plans = [send(replace(request, DryRun=True)) for request in requests]
    print_plan({plan.Volume: [*_format_steps(plan)] for plan in plans})
    if confirm_plan(args, "Delete this data for good?"):
        for request, plan in zip(requests, plans, strict=True):
            send(replace(request, IDs=[item.ID for item in plan.Data]))
            print_lines([f"removed {plan.Volume}"])


def _format_steps(plan: VolumeRemoval) -> Iterator[str]:
    for item in plan.Data:
        size = "" if item.Size is None else f" ({format_bytes(item.Size)})"
        yield f"delete {item.Name} on {item.Node}{size}"
    if plan.Home:
        yield f"release its home {plan.Home}"
    if plan.HasBackups:
        yield f"keep its snapshots, which `skep volume forget {plan.Volume}` deletes"


RM = Command(
    description="Delete volumes on any node, with their copies, and release their homes. The "
    "command shows the data, and asks first. It refuses a volume that a service mounts, or whose "
    "node does not answer. Snapshots stay: see `skep volume forget`.",
    examples=("skep volume rm shop_rows", "skep volume rm shop_rows --node node2 --dry-run"),
    add_arguments=_add_arguments,
    run=with_volume_hint(_remove),
)
