"""`skep status`: the cluster's status, the project's stack, or both."""

from __future__ import annotations

import argparse
from contextlib import suppress

from skep.api.errors import NotFound, SkepError
from skep.api.stack_patterns import matches_stack
from skep.api.types.deploys.stacks import StackStatus
from skep.client.command import Command, UsageError
from skep.client.commands.monitoring import status as cluster_status
from skep.client.commands.project.environments import find_environments, get_environment_name
from skep.client.commands.project.lookup import (
    fetch_stack,
    find_implied_project,
    find_project,
    suggest_daily_verbs,
)
from skep.client.commands.project.verb import add_project_flags, open_stack
from skep.client.commands.stacks import show
from skep.client.connection.api_client import (
    DEFAULT_TIMEOUT_S,
    ApiClient,
    limit_request_timeout,
    share_connection,
)
from skep.client.core.environments import SelectionError
from skep.client.core.project import ProjectOutline
from skep.client.output.terminal import is_terminal, print_lines, print_warning

# The cluster's status explains a manager that does not answer, so the stack must not delay it.
_STACK_TIMEOUT_S = 2.0


def _add_stack_flags(parser: argparse.ArgumentParser) -> None:
    add_project_flags(parser)
    show.add_status_flags(parser)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    cluster_status.STATUS.add_arguments(parser)
    _add_stack_flags(parser)


def _has_stack_flag(args: argparse.Namespace) -> bool:
    parser = argparse.ArgumentParser(add_help=False)
    _add_stack_flags(parser)
    return any(getattr(args, name) != value for name, value in vars(parser.parse_args([])).items())


def _show_status(args: argparse.Namespace) -> int | None:
    if _has_stack_flag(args):
        if args.strict:
            raise UsageError(
                "--strict is for the cluster's status, and the other flags select a stack"
            )
        with open_stack(args):
            return show.STATUS.run(args)
    # Scripts parse the cluster's status, also in a project's folder.
    is_interactive = is_terminal() and not args.quiet and not args.format
    project = find_implied_project(args) if is_interactive or get_environment_name(args) else None
    stack = _fetch_project_stack(args, project) if project and is_interactive else None
    if is_interactive and project is None:
        _print_environments(args)
    if stack is None:
        return cluster_status.STATUS.run(args)
    with suggest_daily_verbs(stack.Name, {service.Name for service in stack.Services}, args):
        print_lines([*show.format_status(stack), ""])
        return cluster_status.STATUS.run(args)


def _fetch_project_stack(args: argparse.Namespace, project: ProjectOutline) -> StackStatus | None:
    api = share_connection(args)
    with suppress(SkepError), limit_request_timeout(_get_timeout_s(api)):
        try:
            return fetch_stack(api, project)
        except NotFound as error:
            print_warning(error.message)
    return None


def _print_environments(args: argparse.Namespace) -> None:
    """List the project's environments in this cluster, if the command line selects none."""
    with suppress(SkepError):
        try:
            find_project(args, may_read_pipes=False)
        except SelectionError:
            declared, api = find_environments(args).declared, share_connection(args)
            with limit_request_timeout(_get_timeout_s(api)):
                stacks = api.get("/stacks", list[StackStatus])
            if own := [s for s in stacks if any(matches_stack(e.stack, s.Name) for e in declared)]:
                show.print_stacks(args, own)
                print_lines([""])


def _get_timeout_s(api: ApiClient) -> float:
    may_prompt = api.endpoint.scheme == "ssh"
    return DEFAULT_TIMEOUT_S if may_prompt else _STACK_TIMEOUT_S


STATUS = Command(
    description=f"{cluster_status.STATUS.description}\n\n"
    "On a terminal in a project's folder, the project's release and services come first. With "
    "--env, --stack, --watch or another flag of a stack, the command shows only the stack, and "
    "has the output and exit codes of `skep stack status`.",
    examples=(
        *cluster_status.STATUS.examples,
        "skep status --watch  # wait for the project's deploy",
    ),
    add_arguments=_add_arguments,
    run=_show_status,
)
