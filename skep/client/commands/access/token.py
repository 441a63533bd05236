"""`skep token`: create tokens, and list and revoke tokens and certificates."""

from __future__ import annotations

import argparse

from skep.api.ids import short_id
from skep.api.types.auth.logins import (
    AccessChangeResponse,
    CredentialStatus,
    TokenResponse,
    TokenSpec,
)
from skep.client.command import Command, UsageError
from skep.client.commands.access.policy import add_force_flag
from skep.client.connection.api_client import connect
from skep.client.output.formats import add_format_flags, print_listing, print_object
from skep.client.output.terminal import is_terminal, print_error, print_lines, print_warnings
from skep.client.times import format_unix_time, parse_lifetime_s

_CREDENTIALS = "/cluster/access/credentials"
_HEADINGS = ("ID", "USER", "KIND", "EXPIRES", "DESCRIPTION")


def _add_create_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--user", default="", help="the token's user (default: you)")
    parser.add_argument(
        "--one-time", action="store_true", help="make the token valid for a single `skep login`"
    )
    parser.add_argument(
        "--ttl",
        type=parse_lifetime_s,
        default=0,
        metavar="DURATION",
        help="lifetime: at most 365d (default: 30d), or 7d for a one-time token (default: 1d)",
    )
    parser.add_argument("--description", default="", metavar="TEXT", help="the token's purpose")
    add_format_flags(parser)


def _create(args: argparse.Namespace) -> None:
    spec = TokenSpec(
        User=args.user, OneTime=args.one_time, TTL=args.ttl, Description=args.description
    )
    token = connect(args).post("/cluster/access/tokens", TokenResponse, body=spec)
    print_warnings(token.Warnings)
    print_object(args, token, [token.Token])
    if is_terminal():
        expiry = format_unix_time(token.Expires)
        print_error(f"This token of {token.User} expires at {expiry}, and is not shown again.")


def _add_list_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--user", help="list only the credentials of this user")
    add_format_flags(parser, quiet_help="print only the ids")


def _list(args: argparse.Namespace) -> None:
    credentials = connect(args).get(_CREDENTIALS, list[CredentialStatus], query={"user": args.user})
    print_listing(args, credentials, _HEADINGS, _format_row)


def _format_row(credential: CredentialStatus) -> tuple[str, ...]:
    expiry = format_unix_time(credential.Expires)
    return short_id(credential.ID), credential.User, credential.Kind, expiry, credential.Description


def _add_remove_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("ids", metavar="ID", nargs="+", help="an id from `skep token ls`")
    add_force_flag(parser)


def _remove(args: argparse.Namespace) -> None:
    if not all(text.isascii() and text.isalnum() for text in args.ids):
        raise UsageError("name a token by its id from `skep token ls`, not by its value")
    api, query = connect(args), {"force": int(args.force)}
    for prefix in args.ids:
        response = api.delete(f"{_CREDENTIALS}/{prefix}", AccessChangeResponse, query=query)
        print_warnings(response.Warnings)
        print_lines([prefix])


CREATE = Command(
    description="Create a token, and print it. Programs send it as a bearer token, `skep` reads it "
    "from SKEP_TOKEN, and `skep login` exchanges it for a certificate.\n\n"
    "A token for yourself expires and is revoked together with the credential that created it. "
    "Only administrators can create one-time tokens, and tokens for other users.",
    examples=(
        "skep token create --user alice --one-time",
        "skep token create --user ci --ttl 90d --description 'deploys of the shop'",
        "skep token create --ttl 1h",
    ),
    add_arguments=_add_create_arguments,
    run=_create,
)
LS = Command(
    description="List your valid tokens and certificates. Administrators see every user's.",
    examples=("skep token ls", "skep token ls --user alice"),
    add_arguments=_add_list_arguments,
    run=_list,
)
RM = Command(
    description="Revoke tokens or certificates, and all credentials that were obtained with them. "
    "Their open streams are closed.",
    examples=("skep token rm 3f9c1a7be204",),
    add_arguments=_add_remove_arguments,
    run=_remove,
)
