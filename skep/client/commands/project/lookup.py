"""Find the stack of the project in the working directory, and the full names of its services."""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cache, partial
from http import HTTPStatus

from msgspec.structs import replace

from skep.api.errors import InvalidArgument, NotFound
from skep.api.reasons.errors import ErrorReason
from skep.api.types.deploys.stacks import StackStatus
from skep.client.command_line import find_command
from skep.client.command_table import load_command
from skep.client.commands.project.environments import (
    add_environment_flag,
    get_environment_name,
    open_project_files,
    select_environment,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.objects import fetch_if_allowed
from skep.client.core.environments import Environment, SelectionError
from skep.client.core.hints import HintScope, to_daily_verb
from skep.client.core.project import ProjectOutline, list_short_names
from skep.client.output.hints import translate_hints

_MAX_LISTED_STACKS = 10


def add_stack_flag(parser: argparse.ArgumentParser, *, has_short_env: bool = True) -> None:
    """Add --environment, and --stack, which takes the place of a long form's argument STACK."""
    add_environment_flag(parser, has_short_form=has_short_env)
    parser.set_defaults(is_daily_verb=True)
    parser.add_argument(
        "--stack",
        type=_parse_name,
        metavar="STACK",
        help="the stack's name (default: the compose file's `name`, or else its folder's name)",
    )


def _parse_name(text: str) -> str:
    if not text:  # an unset shell variable must not select the project's own stack
        raise argparse.ArgumentTypeError("the name is empty")
    return text


def find_project(
    args: argparse.Namespace,
    variables: Mapping[str, str] = os.environ,
    *,
    may_read_pipes: bool = True,
) -> ProjectOutline:
    """Return the project that the flags and the working directory select.

    Every daily verb gets its stack here. It needs no cluster, and with --stack no file.
    An environment may select a context, so connect afterwards. Errors: InvalidArgument.
    """
    if (stack := getattr(args, "stack", None)) and not getattr(args, "environment", None):
        return ProjectOutline(stack=stack)
    from skep.client.compose.outline import outline_project  # noqa: PLC0415 - slow to import

    paths, env_files = getattr(args, "compose_file", ()), getattr(args, "env_file", ())
    try:
        files = open_project_files(args, may_read_pipes=may_read_pipes)
        environment = select_environment(args, variables)
        name = environment.name if environment else None
        project = outline_project(files, paths, variables, env_files, name)
        return replace(project, environment=environment)
    except OSError as error:
        raise InvalidArgument(f"cannot read the project's folder: {error.strerror}") from error


def find_optional_project(
    args: argparse.Namespace, variables: Mapping[str, str] = os.environ
) -> ProjectOutline | None:
    """Return the project, if there is a readable one. It never waits for a pipe, or drains one."""
    try:
        return find_project(args, variables, may_read_pipes=False)
    except InvalidArgument:
        return None


def find_implied_project(args: argparse.Namespace) -> ProjectOutline | None:
    """Return the project for a command that also works without one. Errors: InvalidArgument.

    It fails only for a selected environment, since the command could reach another cluster.
    """
    try:
        return find_project(args, may_read_pipes=False)
    except InvalidArgument as error:
        if args.environment or (isinstance(error, SelectionError) and get_environment_name(args)):
            raise
        return None


def fetch_stack(api: ApiClient, project: ProjectOutline) -> StackStatus:
    """Return the status of a project's stack. Errors: NotFound, which suggests other stacks."""
    try:
        status = api.get(api_path("stacks", project.stack), StackStatus)
    except ErrorResponse as error:
        is_denied = error.http_status == HTTPStatus.FORBIDDEN
        if not project.file or not (is_denied or ErrorReason.NO_SUCH_STACK in error.reasons):
            raise
        if project.environment:
            if is_denied:
                raise
            name = project.environment.display_name
            raise NotFound(f"environment {name} is not deployed: {error.message}") from error
        stacks = fetch_if_allowed(api, "/stacks", list[StackStatus]) or []
        names = project.list_lookalikes(stacks) or [stack.Name for stack in stacks]
        problem = error.message if is_denied else f"stack {project.stack} is not deployed"
        advice = (
            f"If {project.file} was deployed under another name, add --stack with that name: "
            + format_names(names)
            if names
            else f"`skep deploy` deploys {project.file}."
        )
        raise NotFound(f"{problem}\n{advice}") from error
    if project.environment:
        project.environment.check_stack(status.Environment.Name if status.Environment else None)
    return status


def format_names(names: Sequence[str]) -> str:
    """Return the first few names of stacks."""
    omitted = len(names) - _MAX_LISTED_STACKS
    return ", ".join(names[:_MAX_LISTED_STACKS]) + (f" and {omitted} more" if omitted > 0 else "")


def find_service(stack: StackStatus, name: str) -> str | None:
    """Return the full name of a stack's service, given its name in the file or its full name."""
    from skep.api.derived_names import derive_name  # noqa: PLC0415 - slow to import

    names, full_name = {service.Name for service in stack.Services}, f"{stack.Name}_{name}"
    return next(
        (n for n in (full_name, derive_name(full_name, full_name), name) if n in names), None
    )


def require_service(stack: StackStatus, name: str) -> str:
    """Return the result of `find_service`. Errors: NotFound."""
    if full_name := find_service(stack, name):
        return full_name
    names = ", ".join(list_short_names(stack)) or "none"
    raise NotFound(f"stack {stack.Name} has no service {name}; it has {names}")


def in_environment(run: Callable[[argparse.Namespace], int]) -> Callable[[argparse.Namespace], int]:
    """Wrap a command that reads compose files, so that it and its hints use their environment."""

    def run_selected(args: argparse.Namespace) -> int:
        environment = select_environment(args) if get_environment_name(args) else None
        if environment is None:
            return run(args)
        with suggest_daily_verbs(environment.stack, args=args):
            return run(args)

    return run_selected


def suggest_daily_verbs(
    stack: str, services: Collection[str] | None = None, args: argparse.Namespace | None = None
) -> AbstractContextManager[None]:
    """Return a context in which the hints about a stack name daily verbs.

    args: the command line, if it may have selected an environment.
    """
    if args is not None and (environment := getattr(args, "selected_environment", None)):
        return translate_hints(partial(_translate_for_environment, args, environment, services))

    @cache
    def get_scope() -> HintScope:
        # A variable may have been set for this command alone, so a hint must not rely on it.
        shells: list[Mapping[str, str]] = [os.environ, {}]
        projects = (find_optional_project(argparse.Namespace(), shell) for shell in shells)
        return HintScope(stack, all(p is not None and p.stack == stack for p in projects), services)

    return translate_hints(lambda command: to_daily_verb(command, get_scope()))


def _translate_for_environment(
    args: argparse.Namespace,
    environment: Environment,
    services: Collection[str] | None,
    command: str,
) -> str:
    """Return a command that reaches the environment, also in a shell without SKEP_ENV."""
    files = [word for path in getattr(args, "compose_file", ()) for word in ("-c", path)]
    selector = shlex.join([*files, "--env", environment.name])
    scope = HintScope(
        environment.stack, is_default=False, services=services, environment_flags=selector
    )
    command = to_daily_verb(command, scope)
    words = command.split()[1:]
    entry, flags, _ = find_command(words)
    is_selected = flags or {"--env", "--context"}.intersection(words)
    if not environment.context or not args.context or is_selected:
        return command
    if entry.target and not entry.needs_linux and load_command(entry).has_connection_flags:
        return f"skep --context {shlex.quote(args.context)} {command.removeprefix('skep ')}"
    return command
