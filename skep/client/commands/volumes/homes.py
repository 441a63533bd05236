"""`skep volume homes`, `adopt`, `set-home` and `release`, which have aliases under `skep claim`.

A claim pins a volume, or a slot of a stateful service, to the node that has its data.
"""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Iterator, Sequence
from urllib.parse import unquote

from msgspec.structs import replace

from skep.api.behavior_changes.v0_6 import GROUPS_AS_ONE_VOLUME
from skep.api.types.data.claims import WARNING_HEADER, ClaimState, ClaimStatus
from skep.client.command import Command
from skep.client.commands.volumes.listing import add_members_flag, wants_groups
from skep.client.connection.api_client import ApiClient, api_path, connect
from skep.client.connection.node import is_change_disabled
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_lines, print_warnings

_HEADINGS = ("NAME", "NODE", "VOLUMES", "STATE")
_CLAIM_HELP = "a name from `skep volume homes`, or SERVICE.SLOT for all data of a slot"


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    add_members_flag(parser)
    add_format_flags(parser, quiet_help="print only the names")


def _list(args: argparse.Namespace) -> None:
    api = connect(args)
    claims = api.get("/cluster/claims", list[ClaimStatus])
    has_groups = any(claim.GroupVolumes for claim in claims)
    if has_groups and wants_groups(args) and not is_change_disabled(api, GROUPS_AS_ONE_VOLUME):
        claims = [*_join_members(claims)]
    print_listing(args, claims, _HEADINGS, _format_row)


def _join_members(claims: Sequence[ClaimStatus]) -> Iterator[ClaimStatus]:
    """Join the claims of each group's members, except those that need attention."""
    groups: dict[str, list[ClaimStatus]] = defaultdict(list)
    for claim in claims:
        if claim.GroupVolumes and claim.State is ClaimState.RUNNING and not claim.Reason:
            groups[claim.Service].append(claim)
    for claim in claims:
        if claim not in (members := groups[claim.Service]):
            yield claim
        elif claim == members[0]:
            homes = ",".join(dict.fromkeys(member.Hostname for member in members))
            yield replace(claim, Name=claim.Service, Hostname=homes, Volumes=claim.GroupVolumes)


def _format_row(claim: ClaimStatus) -> tuple[str, ...]:
    state = f"{claim.State}: {claim.Reason}" if claim.Reason else claim.State
    return claim.Name, claim.Hostname, ",".join(claim.Volumes) or "-", state


def _add_adopt_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("service", metavar="SERVICE", help="a service, or the name of one volume")
    parser.add_argument(
        "node",
        metavar="NODE",
        nargs="?",
        default="",
        help="the node that has the data (default: the only node that has the volume)",
    )


def _adopt(args: argparse.Namespace) -> None:
    query = {"name": args.service, "node": args.node}
    claims = connect(args).post("/cluster/claims/adopt", list[ClaimStatus], query=query)
    print_lines([f"{claim.Name} stays on {claim.Hostname}" for claim in claims])


def _add_move_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("claims", metavar="VOLUME", nargs="+", help=_CLAIM_HELP)
    parser.add_argument("node", metavar="NODE", help="the node that now has the volumes")


def _move(args: argparse.Namespace) -> None:
    api = connect(args)
    for name in args.claims:
        _send_claim_change(api, "POST", api_path("cluster", "claims", name, "move"), node=args.node)
        print_lines([name])


def _add_release_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("claims", metavar="VOLUME", nargs="+", help=_CLAIM_HELP)


def _release(args: argparse.Namespace) -> None:
    api = connect(args)
    for name in args.claims:
        _send_claim_change(api, "DELETE", api_path("cluster", "claims", name))
        print_lines([name])


def _send_claim_change(api: ApiClient, method: str, path: str, **query: str) -> None:
    with api.open(method, path, query=query) as response:
        response.read()
        print_warnings(unquote(response.getheader(WARNING_HEADER, "")).splitlines())


LS = Command(
    description="List the volumes and stateful slots that are pinned to a node, and the reason if "
    "their tasks are waiting. The running members of a replication group share a row.",
    examples=("skep volume homes", "skep volume homes --format '{{.Name}} {{.Hostname}}'"),
    add_arguments=_add_list_arguments,
    run=_list,
)
ADOPT = Command(
    description="Pin a service's volumes to the node that has them. All services that mount them "
    "then run there; tasks on other nodes are replaced.",
    examples=("skep volume adopt shop_db", "skep volume adopt shop_db node2"),
    add_arguments=_add_adopt_arguments,
    run=_adopt,
)
SET_HOME = Command(
    description="Bind volumes or slots to another node. No data is copied: their tasks start only "
    "once the volumes exist on that node. `skep volume move` also copies the data. Naming the "
    "present node accepts data that has gone back in time.",
    examples=("skep volume set-home db.1 node3",),
    add_arguments=_add_move_arguments,
    run=_move,
)
RELEASE = Command(
    description="Forget a volume's home, so that its tasks start on any node, with empty volumes. "
    "No volume is deleted.",
    examples=("skep volume release db.2",),
    add_arguments=_add_release_arguments,
    run=_release,
)
