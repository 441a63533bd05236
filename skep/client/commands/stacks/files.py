"""`skep stack config` and `skep stack schema`, and the shared flags that select compose files.

A stack's *defaults* setting selects the Skep release whose default behaviour its services use.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator

import msgspec

from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import StackDefaults, StackSettings, StackSpec
from skep.client.command import Command
from skep.client.commands.project.environments import (
    add_environment_flag,
    add_ttl_flag,
    find_cleaning_jobs,
    open_project_files,
    select_environment,
)
from skep.client.deploy.options import ProjectOptions
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.hazards import print_hazards
from skep.client.output.terminal import print_lines, print_warnings


def add_file_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the optional STACK, and the flags that select an environment, files and profiles."""
    if not parser.get_default("is_daily_verb"):  # which has --stack instead
        parser.add_argument(
            "stack",
            nargs="?",
            metavar="STACK",
            help="the stack's name (default: the file's `name`, or else its directory's name)",
        )
        parser.set_defaults(abbreviates_env_file=True)
        add_environment_flag(parser)
    add_ttl_flag(parser)
    add_file_flags(parser)


def add_file_flags(parser: argparse.ArgumentParser, *, has_profiles: bool = True) -> None:
    """Add the flags that select files and profiles."""
    rows = [
        (("-c", "--compose-file"), "FILE", "a compose file, or - (default: compose.yaml)"),
        (("--env-file",), "FILE", "a file of variables (default: .env)"),
    ]
    if has_profiles:
        rows.append((("--profile",), "PROFILE", "also use the services of this profile"))
    for flags, metavar, text in rows:
        parser.add_argument(
            *flags,
            action="extend",
            type=lambda values: values.split(","),
            default=[],
            metavar=metavar,
            help=f"{text}; may be repeated",
        )


def add_defaults_flag(
    parser: argparse.ArgumentParser, help_text: str, default: StackDefaults | None = None
) -> None:
    """Add `--defaults`, which takes a compatibility level."""
    parser.add_argument(
        "--defaults",
        type=_parse_defaults,
        choices=[*StackDefaults],
        default=default,
        help=help_text,
    )


def _parse_defaults(text: str) -> StackDefaults:
    if text not in [*StackDefaults]:
        raise argparse.ArgumentTypeError(f"{text!r} is not one of {', '.join(StackDefaults)}")
    return StackDefaults(text)


def read_project_options(args: argparse.Namespace) -> ProjectOptions:
    """Return the options that select the files and the stack. Errors: SkepError."""
    environment = select_environment(args)  # it sets the stack, and may add env files
    return ProjectOptions(
        stack=args.stack,
        files=open_project_files(args),
        compose_files=args.compose_file,
        env_files=args.env_file,
        profiles=args.profile,
        environment=environment,
        has_named_stack=getattr(args, "has_named_stack", False),
        ttl_ns=args.ttl_ns,
        cleaning_jobs=find_cleaning_jobs(args),
        may_be_named_after_folder=args.stack is None or "is_named_after_folder" in args,
    )


def _add_config_arguments(parser: argparse.ArgumentParser) -> None:
    add_file_arguments(parser)
    add_defaults_flag(
        parser,
        "apply the defaults of this level; a new stack gets the cluster's (default: 0.3.0)",
        StackDefaults.V0_3,
    )
    add_format_flags(parser, quiet_help="only check the files")


def _print_config(args: argparse.Namespace) -> None:
    from skep.client.deploy.request import load_project  # noqa: PLC0415 - slow to import

    settings = StackSettings(Defaults=args.defaults, IsNew=True)
    loaded = load_project(read_project_options(args), lambda _: settings)
    print_hazards(loaded.hazards)
    for build in (build for build in loaded.builds.values() if build.is_active):
        # A registry may provide a named image, and then its build does not matter.
        print_warnings((*build.warnings, *(build.errors if build.has_image else ())))
        if build.errors and not build.has_image:
            raise SkepError("\n".join(build.errors))
    spec = loaded.spec
    secrets = [msgspec.structs.replace(secret, Data=b"") for secret in spec.Secrets]
    spec = msgspec.structs.replace(spec, Secrets=secrets)
    if not args.quiet:
        print_object(args, spec, _format_yaml(spec))


def _format_yaml(spec: StackSpec) -> Iterator[str]:
    import yaml  # noqa: PLC0415 - slow to import

    fields = msgspec.to_builtins(spec)
    dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
    yield from yaml.dump(fields, Dumper=dumper, sort_keys=False, allow_unicode=True).splitlines()


def _print_schema(_args: argparse.Namespace) -> None:
    from skep.client.compose.core.json_schema import build_json_schema  # noqa: PLC0415 - slow to import

    print_lines(json.dumps(build_json_schema(), indent=2).splitlines())


SCHEMA = Command(
    description="Print a JSON Schema with which editors complete, document and validate the "
    "`skep.*` labels and `x-skep` blocks of compose files. It needs no cluster.",
    examples=("skep stack schema > skep.schema.json",),
    run=_print_schema,
    has_connection_flags=False,
)
CONFIG = Command(
    description="Read a stack's compose files, and print the specs that a deploy would send, as "
    "YAML and without the data of secrets. It needs no cluster.",
    examples=(
        "skep stack config",
        "skep stack config -c base.yml -c prod.yml --env-file prod.env shop",
        "skep stack config --defaults 0.6.0  # as for a new stack in a new cluster",
        "skep stack config -q  # check the files",
    ),
    add_arguments=_add_config_arguments,
    run=_print_config,
)
