"""The flags that name a stack's compose files, and `skep stack config`."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator

import msgspec

from api.types.stacks import StackSpec
from client.command import Command
from client.exit_codes import ExitCode
from client.output.formats import add_format_flags, print_object
from client.output.terminal import print_warning


def add_file_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the optional STACK, and the flags that select files and profiles."""
    parser.add_argument(
        "stack",
        nargs="?",
        metavar="STACK",
        help="the stack's name (default: the file's `name`, or else its folder's)",
    )
    for flags, metavar, text in (
        (("-c", "--compose-file"), "FILE", "a compose file, or - (default: compose.yaml)"),
        (("--env-file",), "FILE", "a file of variables (default: .env)"),
        (("--profile",), "PROFILE", "also use the services of this profile"),
    ):
        parser.add_argument(
            *flags,
            action="extend",
            type=lambda values: values.split(","),
            default=[],
            metavar=metavar,
            help=f"{text}; may be repeated",
        )


def load_from_arguments(args: argparse.Namespace) -> StackSpec:
    """Read the stack that the arguments name, and print the warnings. Errors: ComposeError."""
    from client.compose.load import load_stack  # noqa: PLC0415 - slow to import

    loaded = load_stack(
        args.compose_file, args.stack, os.environ, env_files=args.env_file, profiles=args.profile
    )
    for warning in loaded.warnings:
        print_warning(warning)
    return loaded.spec


def _add_config_arguments(parser: argparse.ArgumentParser) -> None:
    add_file_arguments(parser)
    add_format_flags(parser, quiet_help="only check the files")


def _print_config(args: argparse.Namespace) -> int:
    spec = load_from_arguments(args)
    secrets = [msgspec.structs.replace(secret, Data=b"") for secret in spec.Secrets]
    spec = msgspec.structs.replace(spec, Secrets=secrets)
    if not args.quiet:
        print_object(args, spec, _format_yaml(spec))
    return ExitCode.OK


def _format_yaml(spec: StackSpec) -> Iterator[str]:
    import yaml  # noqa: PLC0415 - slow to import

    fields = msgspec.to_builtins(spec)
    dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
    yield from yaml.dump(fields, Dumper=dumper, sort_keys=False, allow_unicode=True).splitlines()


CONFIG = Command(
    description="Read a stack's compose files, and print the specs that a deploy would send, as "
    "YAML and without the data of secrets. It needs no cluster.",
    examples=(
        "skep stack config",
        "skep stack config -c base.yml -c prod.yml --env-file prod.env shop",
        "skep stack config -q  # check the files",
    ),
    add_arguments=_add_config_arguments,
    run=_print_config,
)
