"""`skep identity`: show and rotate the keys that sign identity tokens."""

from __future__ import annotations

import argparse
import json
from collections.abc import Sequence
from functools import partial

from skep.api.types.auth.identity import SigningKeyState, SigningKeyStatus
from skep.client.command import Command
from skep.client.connection.api_client import connect
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import print_lines, print_warning
from skep.client.times import format_time

_HEADINGS = ("ID", "STATE", "CREATED", "UNTIL")


def _show_keys(args: argparse.Namespace) -> None:
    keys = connect(args).get("/cluster/identity/keys", list[SigningKeyStatus])
    if args.format == "pem":
        # Separate the keys with commas for Vault; other PEM parsers ignore text between blocks.
        print_lines(",\n".join(key.PEM for key in keys).splitlines())
    elif args.format == "jwks":
        print_lines([json.dumps({"keys": [key.JWK for key in keys]})])
    else:
        _print_keys(args, keys)
        return
    if keys[0].State is SigningKeyState.ACTIVE and keys[0].Until:
        print_warning(
            f"a new key is due at {format_time(keys[0].Until)}, and is published up to a day "
            "earlier: copy the keys again then, or set skep.identity.key-rotation=off"
        )


def _print_keys(args: argparse.Namespace, keys: Sequence[SigningKeyStatus]) -> None:
    print_listing(args, keys, _HEADINGS, _format_row)
    for key in keys:
        if key.HoldReason:
            print_warning(f"key {key.ID} is not in use yet: {key.HoldReason}")


def _format_row(key: SigningKeyStatus) -> tuple[str, ...]:
    until = format_time(key.Until) if key.Until else "-"
    return key.ID, key.State, format_time(key.CreatedAt), until


def _add_rotate_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--now", action="store_true", help="sign with the next key at once, without asking Vault"
    )
    parser.add_argument(
        "--revoke",
        action="store_true",
        help="after a leak: sign with a new key at once, and remove all other keys",
    )
    add_format_flags(parser)


def _rotate(args: argparse.Namespace) -> None:
    query = {"now": args.now, "revoke": args.revoke}
    keys = connect(args).post("/cluster/identity/rotate", list[SigningKeyStatus], query=query)
    _print_keys(args, keys)


KEYS = Command(
    description="List the public keys that verify the cluster's identity tokens. `--format pem` "
    "and `--format jwks` print them for Vault or a cloud provider.",
    examples=("skep identity keys", "skep identity keys --format pem"),
    add_arguments=partial(
        add_format_flags, quiet_help="print only the keys' ids", own_formats=("pem", "jwks")
    ),
    run=_show_keys,
)
ROTATE = Command(
    description="Publish the next signing key. It becomes active a day later, once Vault accepts "
    "it. The old key stays published until its tokens have expired.",
    examples=("skep identity rotate", "skep identity rotate --now"),
    add_arguments=_add_rotate_arguments,
    run=_rotate,
)
