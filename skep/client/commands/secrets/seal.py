"""The `seal` and `reseal` subcommands of `skep secret`. The managers encrypt; these edit files.

Messages quote no argument, since a user may have put a value there by mistake.
"""

from __future__ import annotations

import argparse
import os
import re
import sys
from typing import TYPE_CHECKING

from skep.api.compatibility import CompatibilityLevel
from skep.api.env_files import is_variable_name, parse_env_secret
from skep.api.errors import InvalidArgument
from skep.api.labels.secret_variables import to_variable_value
from skep.api.types.deploys.sealed_secrets import (
    WHOLE_FILE,
    ResealRequest,
    SealRequest,
    SealResponse,
)
from skep.client.command import Command, UsageError
from skep.client.commands.project.environments import add_environment_flag
from skep.client.commands.secrets.prompt import prompt_for_value
from skep.client.commands.secrets.rotate import read_content
from skep.client.commands.stacks.files import add_file_flags
from skep.client.connection.api_client import ApiClient, api_path, connect
from skep.client.connection.node import require_level_support
from skep.client.output.terminal import print_lines, print_warnings

if TYPE_CHECKING:
    from skep.client.commands.secrets.sealed_project import SealedProject

_BASE64_LINE = re.compile(r"(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[A-Za-z0-9]{16,}==?")


def _add_project_flags(parser: argparse.ArgumentParser) -> None:
    add_environment_flag(
        parser, help_text="an environment of the compose file, or a pattern (default: $SKEP_ENV)"
    )
    parser.add_argument("--stack", metavar="STACK", help="the stack (default: the compose file's)")
    add_file_flags(parser, has_profiles=False)


def _open_project(args: argparse.Namespace) -> SealedProject:
    from skep.client.commands.secrets.sealed_project import SealedProject  # noqa: PLC0415 - slow to import

    return SealedProject(args)


def _connect(args: argparse.Namespace) -> ApiClient:
    api = connect(args)
    require_level_support(api, CompatibilityLevel.V0_5, "a sealed secret")
    return api


def _add_seal_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("key", metavar="NAME", help="the secret's key in the compose file")
    parser.add_argument(
        "file",
        metavar="FILE",
        nargs="?",
        help="the plain value; - for standard input (default: a pipe, or a hidden prompt)",
    )
    group = parser.add_mutually_exclusive_group()
    group.add_argument("--variable", metavar="NAME", help="FILE has the value of this variable")
    group.add_argument(
        "--dotenv", action="store_true", help="FILE is a .env file: seal each of its variables"
    )
    _add_project_flags(parser)


def _seal(args: argparse.Namespace) -> None:
    if args.variable is not None and not is_variable_name(args.variable):
        raise UsageError("--variable takes only a name: give the value as FILE, or - for stdin")
    if args.file in (None, "-") and "-" in (*args.compose_file, *args.env_file):
        raise UsageError("the standard input is in use: give the value as FILE")
    project = _open_project(args)
    file = project.get_file(args.key)
    file.check_writable(has_variables=args.dotenv or args.variable is not None)
    api = _connect(args)
    # On Linux, this also finds the file of `<FILE`. Reading closes the standard input.
    source = os.path.realpath("/dev/stdin" if args.file in (None, "-") else args.file)
    request = SealRequest(Name=file.secret_name, Key=args.key, Values=_read_values(args))
    response = api.post(api_path("stacks", project.stack, "seal"), SealResponse, body=request)
    file.put_values(response.Values, source)
    print_warnings(response.Warnings)
    # Use stderr, so that a habitual `>>FILE` does not damage the file.
    count = _count_values(response)
    print_lines([f"Sealed {count} for {project.stack} into {file.display_name}."], sys.stderr)


def _read_values(args: argparse.Namespace) -> dict[str, bytes]:
    if args.file is None and sys.stdin.isatty():
        if args.dotenv:
            raise UsageError("--dotenv needs FILE or a pipe")
        content = prompt_for_value()
    else:
        content = read_content("-" if args.file is None else args.file, subject="FILE")
    if not content.strip():  # as from a failed command in a pipe
        raise InvalidArgument("cannot seal the input: it is empty")
    try:
        if args.dotenv:
            return _parse_dotenv(content)
        if args.variable is not None:
            return {args.variable: to_variable_value(args.variable, content).encode()}
    except InvalidArgument as error:
        raise InvalidArgument(f"cannot seal the input: {error.message}") from None
    return {WHOLE_FILE: content}


def _parse_dotenv(content: bytes) -> dict[str, bytes]:
    variables = parse_env_secret(content)
    for number, (name, value) in enumerate(variables.items(), 1):
        if _BASE64_LINE.fullmatch(f"{name}={value}"):
            raise InvalidArgument(
                f"variable {number} looks like the end of a wrapped key, and names are not "
                "encrypted: put a value of several lines in quotes"
            )
    return {name: value.encode() for name, value in variables.items()}


def _count_values(response: SealResponse) -> str:
    return "1 value" if len(response.Values) == 1 else f"{len(response.Values)} values"


def _add_reseal_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "keys", metavar="NAME", nargs="*", help="a secret's key in the compose file (default: all)"
    )
    parser.add_argument(
        "--hand-over",
        action="store_true",
        help="reseal the values of a stack that has moved to another scope (administrators only)",
    )
    _add_project_flags(parser)


def _reseal(args: argparse.Namespace) -> None:
    project = _open_project(args)
    files = [project.get_file(key) for key in args.keys or project.keys]
    requests = [ResealRequest(Secret=file.read(), HandOver=args.hand_over) for file in files]
    api, path = _connect(args), api_path("stacks", project.stack, "reseal")
    # Change no file unless all of them open.
    responses = [api.post(path, SealResponse, body=request) for request in requests]
    for file, response in zip(files, responses, strict=True):
        if response.Values:
            file.put_values(response.Values)
        outcome = f"resealed {_count_values(response)}" if response.Values else "up to date"
        print_lines([f"{file.display_name}: {outcome}"])


SEAL = Command(
    description="Encrypt a value into a secret's `sealed` file, as named in the compose file. "
    "Only this cluster can decrypt it, and only for that secret, stack and scope. The file's "
    "other variables are kept. The next deploy applies the value, and builds leave FILE out.",
    examples=(
        "skep secret seal --env production database_url url.txt",
        "skep secret seal --env staging --dotenv settings .env",
        "skep secret seal --env 'pr-*' --variable STRIPE_KEY settings  # asks for the value",
    ),
    add_arguments=_add_seal_arguments,
    run=_seal,
)
RESEAL = Command(
    description="Encrypt the sealed files of a stack again, with the newest key. The values stay "
    "the same, and never leave the managers.",
    examples=("skep secret reseal --env production",),
    add_arguments=_add_reseal_arguments,
    run=_reseal,
)
