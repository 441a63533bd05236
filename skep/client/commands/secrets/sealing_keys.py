"""The `keys`, `rotate-key` and `retire-key` subcommands of `skep secret`."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial

from skep.api.errors import SkepError
from skep.api.types.deploys.sealed_secrets import SealingKeyStatus
from skep.client.command import Command
from skep.client.connection.api_client import api_path, connect
from skep.client.output.formats import add_format_flags, print_listing
from skep.client.output.terminal import ask, can_ask, print_warning
from skep.client.times import format_time

_HEADINGS = ("ID", "STATE", "CREATED")
_RETIREMENT_WARNING = (
    "lines sealed with this key can never be decrypted again. Reseal each environment and pattern "
    "first, and merge the files into open branches; `git grep {key}` finds the remaining lines"
)


def _print_keys(args: argparse.Namespace, keys: Sequence[SealingKeyStatus]) -> None:
    print_listing(args, keys, _HEADINGS, lambda k: (k.ID, k.State, format_time(k.CreatedAt)))


def _list(args: argparse.Namespace) -> None:
    _print_keys(args, connect(args).get("/cluster/sealing-keys", list[SealingKeyStatus]))


def _rotate(args: argparse.Namespace) -> None:
    _print_keys(args, connect(args).post("/cluster/sealing-keys/rotate", list[SealingKeyStatus]))
    print_warning("earlier backups lack the new key: run `skep cluster backup` before you reseal")


def _add_retire_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("key", metavar="ID", help="the whole id, from `skep secret keys`")
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
    add_format_flags(parser)


def _retire(args: argparse.Namespace) -> None:
    if not args.yes:
        print_warning(_RETIREMENT_WARNING.format(key=args.key))
        if not (can_ask() and ask("Erase the key?")):
            raise SkepError("the key was not erased: confirm the question, or add --yes")
    path = api_path("cluster", "sealing-keys", args.key, "retire")
    _print_keys(args, connect(args).post(path, list[SealingKeyStatus]))
    print_warning("a leaked key still decrypts the lines in Git's history: replace their values")


KEYS = Command(
    description="List the keys of sealed secrets. Each sealed line has the id of its key.",
    examples=("skep secret keys",),
    add_arguments=partial(add_format_flags, quiet_help="print only the keys' ids"),
    run=_list,
)
ROTATE_KEY = Command(
    description="Seal with a new key from now on. The older keys still decrypt the values that "
    "they sealed.",
    examples=("skep secret rotate-key",),
    add_arguments=add_format_flags,
    run=_rotate,
)
RETIRE_KEY = Command(
    description="Erase an old sealing key, so that its values can no longer be decrypted. This "
    "cannot be undone: first run `skep secret reseal` in each project. Deployed secrets stay.",
    examples=("skep secret retire-key 3f9c2a71b0de",),
    add_arguments=_add_retire_arguments,
    run=_retire,
)
