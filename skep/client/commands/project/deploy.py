"""`skep deploy` and `skep plan`."""

from __future__ import annotations

import argparse
from functools import partial

from msgspec.structs import replace

from skep.api.errors import Conflict
from skep.api.types.deploys.stacks import StackStatus
from skep.client.command import Command
from skep.client.commands.project.environments import select_environment
from skep.client.commands.project.lookup import (
    add_stack_flag,
    find_project,
    format_names,
    suggest_daily_verbs,
)
from skep.client.commands.stacks import deploy
from skep.client.connection.api_client import ApiClient, api_path, share_connection
from skep.client.connection.objects import fetch_if_allowed
from skep.client.core.project import ProjectOutline


def _add_arguments(long_form: Command, parser: argparse.ArgumentParser) -> None:
    add_stack_flag(parser)
    long_form.add_arguments(parser)


def _run(long_form: Command, args: argparse.Namespace) -> int | None:
    if select_environment(args):
        return long_form.run(args)
    project = find_project(args)
    if project.is_named_after_folder:
        _reject_second_copy(share_connection(args), project)
        args.is_named_after_folder = True
    args.stack = project.stack
    with suggest_daily_verbs(project.stack):
        return long_form.run(args)


def _reject_second_copy(api: ApiClient, project: ProjectOutline) -> None:
    """Stop a checkout in a folder of another name from starting the application a second time."""
    if fetch_if_allowed(api, api_path("stacks", project.stack), StackStatus):
        return
    if names := project.list_lookalikes(fetch_if_allowed(api, "/stacks", list[StackStatus]) or ()):
        raise Conflict(
            f"{project.file} would create the stack {project.stack}, named after its folder, but "
            f"it may already be deployed as {format_names(names)}, with the same services\n"
            f"Add --stack {names[0]} to update that stack, or --stack {project.stack} to create "
            "a new one. A top-level `name` in the file makes the choice permanent."
        )


def _define_verb(name: str, long_form: Command, *examples: str) -> Command:
    return replace(
        long_form,
        examples=examples,
        add_arguments=partial(_add_arguments, long_form),
        run=deploy.with_comment(name, partial(_run, long_form)),
    )


PLAN = _define_verb("plan", deploy.PLAN, "skep plan", "skep plan --prune --detailed-exitcode")
DEPLOY = _define_verb(
    "deploy",
    deploy.DEPLOY,
    "skep deploy -m 'Add gift wrapping'",
    "skep deploy --until-paused  # return at a canary's gate",
    "skep deploy --env staging",
    "skep deploy --env pr-12 --ttl 3d --data-from staging --clean-with none",
)
