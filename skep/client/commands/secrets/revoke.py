"""The `revoke` subcommand of `skep secret`."""

from __future__ import annotations

import argparse

from skep.api.types.deploys.contents import RevokeRequest, RevokeResponse
from skep.client.command import Command
from skep.client.commands.project.hints import with_name_hint
from skep.client.commands.secrets.rotate import parse_version
from skep.client.connection.api_client import api_path, connect
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.terminal import print_warnings

_REMINDER = (
    "Disable the value at its issuer too: the Raft log and earlier backups may still have it."
)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="SECRET", help="name of the secret")
    parser.add_argument(
        "number", metavar="VERSION", type=parse_version, help="a number from `skep secret history`"
    )
    add_format_flags(parser, quiet_help="print only warnings")


def _revoke(args: argparse.Namespace) -> None:
    path, body = api_path("secrets", args.name, "revoke"), RevokeRequest(Version=args.number)
    result = connect(args).post(path, RevokeResponse, body=body)
    lines = [f"Version {item.Version} of {item.Name} is revoked." for item in result.Erased]
    lines = lines or [f"Version {args.number} of {args.name} was already revoked."]
    if result.Erased and all(item.Version != args.number for item in result.Erased):
        lines.append(f"Version {args.number} had the same content, and is revoked too.")
    if result.Variables:
        names = ", ".join(result.Variables)
        lines.append(
            f"The credentials in {names} are refused from now on. Other values may return."
        )
    print_object(args, result, [] if args.quiet else [*lines, _REMINDER])
    print_warnings(result.Warnings)


REVOKE = Command(
    description="Erase a leaked version of a secret, and refuse its content and its credentials "
    "from now on. This cannot be undone. Rollbacks get the newest version in its place.\n\n"
    "Rotate the secret first: the command exits with 1 while a service uses the value.",
    examples=("skep secret revoke db-password 3",),
    add_arguments=_add_arguments,
    run=with_name_hint("secret", _revoke),
)
