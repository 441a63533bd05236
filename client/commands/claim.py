"""`skep claim`: list, move and release the claims of stateful services."""

from __future__ import annotations

import argparse

from api.types.claims import ClaimStatus
from client.command import Command
from client.connection.api_client import api_path, connect
from client.exit_codes import ExitCode
from client.output.formats import add_format_flags, print_listing
from client.output.terminal import print_lines

_HEADINGS = ("NAME", "NODE", "VOLUMES", "STATE")
_CLAIM_HELP = "the slot, as SERVICE.SLOT"


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    add_format_flags(parser, quiet_help="print only the claims' names")


def _list(args: argparse.Namespace) -> int:
    claims = connect(args).get("/cluster/claims", list[ClaimStatus])
    print_listing(args, claims, _HEADINGS, _format_row)
    return ExitCode.OK


def _format_row(claim: ClaimStatus) -> tuple[str, ...]:
    state = f"{claim.State}: {claim.Reason}" if claim.Reason else claim.State
    return claim.Name, claim.Hostname, ",".join(claim.Volumes) or "-", state


def _add_move_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("claim", metavar="CLAIM", help=_CLAIM_HELP)
    parser.add_argument("node", metavar="NODE", help="the node that now has the slot's volumes")


def _move(args: argparse.Namespace) -> int:
    path = api_path("cluster", "claims", args.claim, "move")
    connect(args).call("POST", path, query={"node": args.node})
    print_lines([args.claim])
    return ExitCode.OK


def _add_release_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("claims", metavar="CLAIM", nargs="+", help=_CLAIM_HELP)


def _release(args: argparse.Namespace) -> int:
    api = connect(args)
    for name in args.claims:
        api.call("DELETE", api_path("cluster", "claims", name))
        print_lines([name])
    return ExitCode.OK


LS = Command(
    description="List the slots of stateful services, with their nodes and volumes, and what they "
    "wait for.",
    examples=("skep claim ls", "skep claim ls --format '{{.Name}} {{.Hostname}}'"),
    add_arguments=_add_list_arguments,
    run=_list,
)
MOVE = Command(
    description="Bind a slot to another node. No data is copied: the slot starts only once its "
    "volumes exist on that node.",
    examples=("skep claim move db.1 node3",),
    add_arguments=_add_move_arguments,
    run=_move,
)
RELEASE = Command(
    description="Let a slot start on any node, with empty volumes. No volume is deleted.",
    examples=("skep claim release db.2",),
    add_arguments=_add_release_arguments,
    run=_release,
)
