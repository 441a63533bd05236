"""`skep stack config` and `skep stack schema`, and the shared flags that select compose files.

A stack's *defaults* setting selects the Skep release whose default behaviour its services use.
"""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import TYPE_CHECKING

import msgspec

from skep.api.behavior_changes.v0_4 import VOLUME_HOMES
from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason
from skep.api.types.stacks import StackDefaults, StackSettings, StackSpec
from skep.client.command import Command
from skep.client.commands.project.environments import (
    add_environment_flag,
    add_ttl_flag,
    open_project_files,
    select_environment,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.node import require_level_support
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.hazards import print_hazards
from skep.client.output.terminal import print_lines, print_warning, print_warnings

if TYPE_CHECKING:
    from skep.client.compose.load import LoadedStack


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


def fetch_settings(api: ApiClient, requested: StackDefaults | None, stack: str) -> StackSettings:
    """Return a stack's settings, with any --defaults override applied. Errors: SkepError."""
    try:
        settings = api.get(api_path("stacks", stack, "settings"), StackSettings)
    except ErrorResponse as error:
        # A manager that is newer than its leader responds with 409.
        if error.http_status not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
            raise
        if requested not in (None, StackDefaults.V0_3):  # an older manager would ignore `Defaults`
            raise SkepError(
                f"--defaults {requested} needs Skep {requested} on all managers"
            ) from error
        settings = StackSettings(IsNew=_is_stack_missing(api, stack))
    if requested is not None and settings.Defaults.level.is_below(requested.level):
        require_level_support(api, requested.level, f"--defaults {requested}")
    if settings.IsNew and not settings.Defaults.includes(VOLUME_HOMES) and requested is None:
        print_warning(
            f"the compatibility level is below 0.4.0, so the new stack {stack} gets the defaults "
            "0.3.0: Docker's rules for `env_file`, and no home for new volumes. To avoid that, "
            "create it with --defaults 0.4.0, which needs 0.4.0 or later on all managers, or see "
            "`skep compatibility show`"
        )
    return msgspec.structs.replace(settings, Defaults=requested or settings.Defaults)


def _is_stack_missing(api: ApiClient, stack: str) -> bool:
    try:
        api.call("GET", api_path("stacks", stack))
    except ErrorResponse as error:
        return ErrorReason.NO_SUCH_STACK in error.reasons
    return False


def load_from_arguments(
    args: argparse.Namespace,
    get_settings: Callable[[str], StackSettings],
    builds_named_images: Callable[[], bool] = lambda: True,
) -> LoadedStack:
    """Load the stack given on the command line, and print any warnings. Errors: ComposeError."""
    from skep.client.compose.load import load_stack  # noqa: PLC0415 - slow to import

    environment = select_environment(args)
    loaded = load_stack(
        args.compose_file,
        args.stack,
        os.environ,
        env_files=args.env_file,
        profiles=args.profile,
        files=open_project_files(args),
        environment_name=environment.name if environment else None,
        ttl_ns=args.ttl_ns,
        fetch_settings=get_settings,
        builds_named_images=builds_named_images,
    )
    print_warnings(loaded.warnings)
    return loaded


def _add_config_arguments(parser: argparse.ArgumentParser) -> None:
    add_file_arguments(parser)
    add_defaults_flag(
        parser,
        "apply the defaults of this level; a new stack gets the cluster's (default: 0.3.0)",
        StackDefaults.V0_3,
    )
    add_format_flags(parser, quiet_help="only check the files")


def _print_config(args: argparse.Namespace) -> None:
    loaded = load_from_arguments(args, lambda _: StackSettings(Defaults=args.defaults, IsNew=True))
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
