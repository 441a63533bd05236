"""The flags that select an environment, and that make it a preview."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from skep.api.errors import InvalidArgument
from skep.client.command import UsageError
from skep.client.connection.declared_context import apply_declared_context
from skep.client.core.environments import (
    ENVIRONMENT_VARIABLE,
    Environment,
    Environments,
    SelectionError,
    parse_cleaning_jobs,
)
from skep.client.output.terminal import print_warning

if TYPE_CHECKING:
    from skep.client.compose.files import Files


class _EnvironmentAction(argparse.Action):
    """Stores the name, and records each use with its place among the values of --env-file."""

    def __call__(
        self, _parser: object, args: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        if not value:  # an unset shell variable must not select another environment
            raise argparse.ArgumentError(self, "the name is empty")
        use = (flag, value, len(getattr(args, "env_file", ())))
        args.environment, args.environment_uses = value, [*_list_uses(args), use]


def _list_uses(args: argparse.Namespace) -> list[tuple[str, str, int]]:
    return getattr(args, "environment_uses", [])


def add_environment_flag(
    parser: argparse.ArgumentParser,
    *,
    has_short_form: bool = True,
    help_text: str = f"an environment of the compose file (default: ${ENVIRONMENT_VARIABLE})",
) -> None:
    """Add --environment, and its short form --env."""
    parser.add_argument(
        *(("--env", "--environment") if has_short_form else ("--environment",)),
        dest="environment",
        action=_EnvironmentAction,
        metavar="ENV",
        help=help_text,
    )


def add_ttl_flag(parser: argparse.ArgumentParser) -> None:
    """Add --ttl."""
    parser.add_argument(
        "--ttl",
        dest="ttl_ns",
        type=_parse_ttl,
        metavar="DURATION",
        help="make the environment a preview, which is removed this long after its last deploy",
    )


def _parse_ttl(text: str) -> int:
    from skep.api.labels.value_types import parse_duration  # noqa: PLC0415 - slow to import

    if ttl_ns := parse_duration(text):
        return ttl_ns
    raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write 12h or 3d")


def add_data_flag(parser: argparse.ArgumentParser) -> None:
    """Add --data-from and --clean-with."""
    parser.add_argument(
        "--data-from",
        metavar="ENV",
        help='fill new volumes with the data of this environment or stack, or "" for none',
    )
    parser.add_argument(
        "--clean-with",
        metavar="JOB",
        type=_parse_cleaning_jobs,
        help="the jobs that clean that data before its use, with commas, or none",
    )


def _parse_cleaning_jobs(text: str) -> tuple[str, ...]:
    try:
        return parse_cleaning_jobs(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def find_cleaning_jobs(args: argparse.Namespace) -> tuple[str, ...] | None:
    """Return the jobs of --clean-with or of the declaration; None if neither has the setting."""
    environment, given = select_environment(args), getattr(args, "clean_with", None)
    if environment is None or given is not None:
        return given
    source = getattr(args, "data_from", None)
    if environment.data_from and source and source != environment.data_from:
        return environment.clean_with or None  # its `none` vouches only for the declared source
    return environment.clean_with


def find_data_source(args: argparse.Namespace) -> str:
    """Return the stack that --data-from or the declaration names, or "". Errors: SkepError."""
    environment = select_environment(args)
    if environment is None:
        return args.data_from or ""
    name: str = environment.data_from if args.data_from is None else args.data_from
    source = find_environments(args).find(name)
    return source.stack if source else name


def open_project_files(args: argparse.Namespace, *, may_read_pipes: bool = True) -> Files:
    """Return the command's one cache of files, since a pipe can be read only once."""
    from skep.client.compose.outline import open_files  # noqa: PLC0415 - slow to import

    files: Files | None = getattr(args, "project_files", None)
    if files is None:
        files = args.project_files = open_files(os.environ, may_read_pipes=may_read_pipes)
    return files


def find_environments(
    args: argparse.Namespace, variables: Mapping[str, str] = os.environ
) -> Environments:
    """Return the environments that the project's files declare. Errors: InvalidArgument."""
    from skep.client.compose.outline import list_environments  # noqa: PLC0415 - slow to import

    paths, env_files = getattr(args, "compose_file", ()), getattr(args, "env_file", ())
    try:
        return list_environments(open_project_files(args), paths, variables, env_files)
    except OSError as error:
        raise InvalidArgument(f"cannot read the project's folder: {error.strerror}") from error


def get_environment_name(
    args: argparse.Namespace, variables: Mapping[str, str] = os.environ
) -> str:
    """Return the name that the flag or the variable gives, or ""."""
    return getattr(args, "environment", None) or variables.get(ENVIRONMENT_VARIABLE, "")


def select_environment(
    args: argparse.Namespace,
    variables: Mapping[str, str] = os.environ,
    *,
    allows_pattern: bool = False,
) -> Environment | None:
    """Return the selected environment, and set `args.stack` and `args.context` for it.

    Call it before `connect`. It returns None if the files declare none. Errors: SkepError.
    """
    if not hasattr(args, "selected_environment"):
        if getattr(args, "abbreviates_env_file", False):
            _apply_env_file_abbreviation(args)
        args.selected_environment = _select(args, variables, allows_pattern)
    environment: Environment | None = args.selected_environment
    return environment


def _select(
    args: argparse.Namespace, variables: Mapping[str, str], allows_pattern: bool
) -> Environment | None:
    environments, name = find_environments(args, variables), get_environment_name(args, variables)
    stack = getattr(args, "stack", None)
    if not environments.declared and not getattr(args, "environment", None):
        if getattr(args, "ttl_ns", None):
            raise UsageError(f"--ttl needs an environment, and {environments.file} declares none")
        if name and not stack:
            _report_unused_variable(args, environments.file)
        return None
    environment = environments.require(name, allows_pattern=allows_pattern)
    if len({value for _, value, _ in _list_uses(args)}) > 1:
        raise UsageError("select only one environment")
    if getattr(args, "ttl_ns", None) and not environment.is_temporary:
        raise UsageError(
            f"environment {environment.name} is permanent, and --ttl would delete it with its "
            "data: leave out --ttl, or declare a `ttl` for it"
        )
    if stack not in (None, environment.stack):
        raise SelectionError(
            f"environment {environment.display_name} is the stack {environment.stack}, not "
            f"{stack}: leave out the stack's name, or select its environment"
        )
    if environment.context and hasattr(args, "context"):
        apply_declared_context(args, environment)
    args.stack, args.has_named_stack = environment.stack, stack is not None
    return environment


def _report_unused_variable(args: argparse.Namespace, file: str) -> None:
    """Stop a daily verb, or else warn, since a script for 0.4.0 may have its own SKEP_ENV.

    That release had `exec`, `run` and `status`, which go on without a project after this error.
    """
    problem = f"{ENVIRONMENT_VARIABLE} is set, but {file} declares no environments"
    if getattr(args, "is_daily_verb", False):
        raise InvalidArgument(f"{problem}: unset it, or name the stack with --stack")
    if hasattr(args, "environment"):
        print_warning(f"{problem}, so it is an ordinary variable")


def _apply_env_file_abbreviation(args: argparse.Namespace) -> None:
    """Read `--env FILE` as --env-file, as 0.4.0 did, unless the project has environments."""
    uses = _list_uses(args)
    paths = [path for _, value, _ in uses for path in value.split(",")]
    are_files = all(p == "-" or (os.path.exists(p) and not os.path.isdir(p)) for p in paths)
    if {flag for flag, _, _ in uses} != {"--env"} or not are_files:
        return
    with suppress(InvalidArgument):  # the env file may be needed to find the compose files
        if find_environments(args).declared:
            return
    for _, value, position in reversed(uses):
        args.env_file = [*args.env_file[:position], *value.split(","), *args.env_file[position:]]
    args.environment, args.environment_uses = None, []
    print_warning("no environments are declared, so --env stands for --env-file: write it in full")
