"""Let `skep exec` and `skep run` take a service's name from the compose file.

Both commands are older than the daily verbs. So a service or container that has exactly the given
name comes first, and a project that cannot be read is no error.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus

from skep.api.behavior_changes.v0_5 import PROJECT_NAMES
from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.deploys.stacks import StackStatus
from skep.api.types.services import Service
from skep.client.commands.project.environments import find_environments
from skep.client.commands.project.lookup import (
    fetch_stack,
    find_implied_project,
    find_service,
    require_service,
    suggest_daily_verbs,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path, share_connection
from skep.client.connection.node import is_change_disabled
from skep.client.connection.objects import list_objects
from skep.client.core.project import ProjectOutline
from skep.client.output.terminal import is_terminal, print_warning
from skep.client.running.targets import SERVICE_PREFIXES, Container


@contextmanager
def resolve_target(
    args: argparse.Namespace, target: str, *, may_be_container: bool = False
) -> Iterator[str]:
    """Yield `SERVICE[.SLOT]` with the service's full name, or else `target`. Errors: SkepError.

    An environment may select a context, so connect inside the block.
    """
    has_prefix = may_be_container and target.startswith(SERVICE_PREFIXES)
    name = target.partition("/")[2] if has_prefix else target
    project, api = find_implied_project(args), share_connection(args)
    tries_container = may_be_container and not has_prefix
    if project is None:
        with _suggest_environments(args):
            yield target
        return
    is_declared = not project.services.isdisjoint((name, name.partition(".")[0]))
    if args.environment or (project.environment and is_declared):
        stack: StackStatus | None = fetch_stack(api, project)
    else:
        stack = _select_stack(api, project, name, tries_container)
    if stack is None:
        yield target
        return
    service, dot, slot = (name, "", "") if find_service(stack, name) else name.partition(".")
    prefix = SERVICE_PREFIXES[0] if may_be_container and not dot else ""
    with suggest_daily_verbs(stack.Name, args=args):
        yield f"{prefix}{require_service(stack, service)}{dot}{slot}"


@contextmanager
def _suggest_environments(args: argparse.Namespace) -> Iterator[None]:
    """Add to the error for an unknown target that the project's names need an environment."""
    try:
        yield
    except (NotFound, ErrorResponse) as error:
        is_unknown = isinstance(error, NotFound) or error.http_status == HTTPStatus.NOT_FOUND
        with suppress(InvalidArgument):
            if is_unknown and (found := find_environments(args)).declared:
                error.message += f"\nFor a service of {found.file}, add --environment."
        raise


def _select_stack(
    api: ApiClient, project: ProjectOutline, name: str, may_be_container: bool
) -> StackStatus | None:
    """Return the project's stack if the name means one of its services."""
    if not project.file:
        return fetch_stack(api, project)
    service = name if name in project.services else name.partition(".")[0]
    is_declared = service in project.services
    if not is_declared and not project.has_includes:
        return None
    is_taken = (may_be_container and _is_container(api, name)) or _may_be_service(api, service)
    if is_taken or is_change_disabled(api, PROJECT_NAMES):
        if is_declared and is_terminal(sys.stderr):
            print_warning(
                f"for the service {service} of {project.file}, add --stack {project.stack}"
            )
        return None
    try:
        stack = fetch_stack(api, project)
    except NotFound:
        if is_declared:
            raise
        return None
    return stack if is_declared or find_service(stack, service) else None


def _is_container(api: ApiClient, name: str) -> bool:
    """Return whether a container has this name. An id that starts with `db` does not count."""
    try:
        return api.get(api_path("containers", name, "json"), Container).name == name
    except ErrorResponse as error:
        if error.http_status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
        return False


def _may_be_service(api: ApiClient, name: str) -> bool:
    try:
        services = list_objects(api, "/services", Service, {"name": [name]})
    except ErrorResponse:  # as on a worker; the command's own request explains it
        return True
    return any(service.Spec.Name.lower() == name.lower() for service in services)
