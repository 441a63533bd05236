"""`skep auth`: show the caller's identity, and check permissions."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

from skep.api.types.auth.access import AccessDecision, WhoAmI
from skep.client.command import Command
from skep.client.commands.access.policy import GRANT_HEADINGS, add_entitlement_flag, format_grant
from skep.client.connection.api_client import connect
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.tables import format_table
from skep.client.output.terminal import print_lines
from skep.client.times import format_unix_time


def _add_whoami_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--rights", action="store_true", help="also list the allowed verbs by kind")
    add_format_flags(parser)


def _whoami(args: argparse.Namespace) -> None:
    user = connect(args).get("/access/whoami", WhoAmI)
    print_object(args, user, _format_user(user, with_rights=args.rights))


def _format_user(user: WhoAmI, *, with_rights: bool) -> Iterator[str]:
    if not user.HasPolicy and user.IsUnrestricted:
        summary = "all, since there is no access policy"
    elif user.IsUnrestricted:
        summary = "all, as an administrator"
    else:
        summary = "" if user.Grants else "none: ask an administrator for a grant"
    rows = (
        ("User:", user.User),
        ("Groups:", ", ".join(user.Groups)),
        ("Method:", user.Method),
        ("Expires:", format_unix_time(user.Expires) if user.Expires else ""),
        ("Rights:", summary),
    )
    yield from format_table([row for row in rows if row[1]])
    if user.Grants:
        yield from ("", *format_table([GRANT_HEADINGS, *map(format_grant, user.Grants)]))
    if with_rights and user.Rights:
        rights = [
            (scope, kind, ",".join(verbs))
            for scope, kinds in user.Rights.items()
            for kind, verbs in kinds.items()
        ]
        yield from ("", *format_table([("SCOPE", "KIND", "VERBS"), *rights]))


def _add_can_i_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("verb", metavar="VERB", help="such as list, logs, update or exec")
    parser.add_argument("kind", metavar="KIND", help="such as service, container or secret")
    parser.add_argument("--stack", default="", help="check in this stack (default: any stack)")
    add_entitlement_flag(parser, "also check an entitlement (repeatable)")
    parser.add_argument(
        "--as",
        dest="user",
        default="",
        metavar="USER",
        help="check as another user (administrators only)",
    )
    parser.add_argument(
        "--as-group",
        action="append",
        default=[],
        metavar="GROUP",
        help="check as a member of a group (administrators only; repeatable)",
    )
    parser.add_argument("-q", "--quiet", action="store_true", help="only set the exit code")


def _can_i(args: argparse.Namespace) -> int:
    query = {
        "verb": args.verb,
        "kind": args.kind,
        "stack": args.stack,
        "entitlement": args.entitlement,
        "user": args.user,
        "group": args.as_group,
    }
    decision = connect(args).get("/access/can-i", AccessDecision, query=query)
    if not args.quiet:
        print_lines(["yes" if decision.IsAllowed else f"no: {decision.Reason}"])
    return ExitCode.OK if decision.IsAllowed else ExitCode.FAILED


WHOAMI = Command(
    description="Show your name and groups as the access policy sees them, and your grants.",
    examples=("skep auth whoami", "skep auth whoami --rights"),
    add_arguments=_add_whoami_arguments,
    run=_whoami,
)
CAN_I = Command(
    description="Check whether you have a permission, and exit with 1 if not. A request can still "
    "be refused because of a scope's limits, such as its quota and its nodes.",
    examples=(
        "skep auth can-i exec container --stack shop",
        "skep auth can-i create service --entitlement host-paths --as alice",
    ),
    add_arguments=_add_can_i_arguments,
    run=_can_i,
)
