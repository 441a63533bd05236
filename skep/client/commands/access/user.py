"""`skep user`: create, list, change and remove the users who log in."""

from __future__ import annotations

import argparse
from functools import partial

from skep.api.types.auth.logins import AccessChangeResponse, GroupChange, UserSpec, UserStatus
from skep.client.command import Command, UsageError
from skep.client.commands.access.policy import add_force_flag
from skep.client.connection.api_client import api_path, connect
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_lines, print_warnings
from skep.client.times import format_unix_time

_USERS = "/cluster/access/users"
_HEADINGS = ("NAME", "GROUPS", "CREDENTIALS", "CREATED")


def _add_group_flag(parser: argparse.ArgumentParser, flag: str, text: str) -> None:
    parser.add_argument(flag, action="append", metavar="GROUP", help=f"{text}; may be repeated")


def _add_create_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="USER", help="the new user's name")
    _add_group_flag(parser, "--group", "a group of the user")


def _create(args: argparse.Namespace) -> None:
    connect(args).call("POST", _USERS, body=UserSpec(Name=args.name, Groups=args.group or []))
    print_lines([args.name])


def _list(args: argparse.Namespace) -> None:
    print_listing(args, connect(args).get(_USERS, list[UserStatus]), _HEADINGS, _format_row)


def _format_row(user: UserStatus) -> tuple[str, ...]:
    groups = ",".join(user.Groups) or "-"
    return user.Name, groups, str(user.Credentials), format_unix_time(user.Created)


def _add_update_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="USER", help="the user")
    _add_group_flag(parser, "--group-add", "add the user to a group")
    _add_group_flag(parser, "--group-rm", "remove the user from a group")
    add_force_flag(parser)


def _update(args: argparse.Namespace) -> None:
    if not (args.group_add or args.group_rm):
        raise UsageError("name a change with --group-add or --group-rm")
    change = GroupChange(Add=args.group_add or [], Remove=args.group_rm or [])
    path = _USERS + api_path(args.name, "update")
    query = {"force": int(args.force)}
    _report(args.name, connect(args).post(path, AccessChangeResponse, body=change, query=query))


def _add_names(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("names", metavar="USER", nargs="+", help="the user")
    add_force_flag(parser)


def _revoke(args: argparse.Namespace) -> None:
    api, query = connect(args), {"force": int(args.force)}
    for name in args.names:
        _report(
            name, api.post(_USERS + api_path(name, "revoke"), AccessChangeResponse, query=query)
        )


def _remove(args: argparse.Namespace) -> None:
    api, query = connect(args), {"force": int(args.force)}
    for name in args.names:
        _report(name, api.delete(_USERS + api_path(name), AccessChangeResponse, query=query))


def _report(name: str, response: AccessChangeResponse) -> None:
    print_warnings(response.Warnings)
    print_lines([name])


CREATE = Command(
    description="Create a user. `skep token create --user USER --one-time` then issues the token "
    "for the first login. Users of an OIDC provider are created when they log in.",
    examples=("skep user create alice --group shop",),
    add_arguments=_add_create_arguments,
    run=_create,
)
LS = Command(
    description="List the users, with their groups and the number of their valid tokens and "
    "certificates.",
    examples=("skep user ls", "skep user ls --format '{{.Name}} {{.Groups}}'"),
    add_arguments=partial(add_format_flags, quiet_help="print only the users' names"),
    run=_list,
)
UPDATE = Command(
    description="Change the groups of a user. The change applies at once, without a new login.",
    examples=("skep user update alice --group-add billing --group-rm shop",),
    add_arguments=_add_update_arguments,
    run=_update,
)
REVOKE = Command(
    description="Revoke all tokens and certificates of users, and end their open streams. The "
    "users keep their groups and grants.",
    examples=("skep user revoke alice",),
    add_arguments=_add_names,
    run=_revoke,
)
RM = Command(
    description="Remove users, with their tokens, their certificates and the grants to their "
    "names. Their services keep running.",
    examples=("skep user rm alice",),
    add_arguments=_add_names,
    run=_remove,
)
