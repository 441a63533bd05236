"""`skep stack rm`: remove a stack's objects, wait for its tasks, and name the data that stays."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from http import HTTPStatus
from typing import Any

from skep.api.errors import Conflict, SkepError, strip_rpc_prefix
from skep.api.labels.replication import has_role_probe
from skep.api.types.data.claims import ClaimStatus
from skep.api.types.data.service_volumes import ServiceVolumes
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackSettings, StackStatus
from skep.api.types.services import Service
from skep.api.types.tasks import Task
from skep.client.command import Command, UsageError
from skep.client.commands.project.environments import (
    add_environment_flag,
    select_environment,
)
from skep.client.commands.stacks.files import add_file_flags
from skep.client.commands.stacks.preview_removal import (
    is_preview,
    poll_preview_removal,
    start_preview_removal,
    suggest_stacks,
)
from skep.client.connection.api_client import (
    ApiClient,
    ErrorResponse,
    api_path,
    connect,
    share_connection,
)
from skep.client.connection.objects import (
    fetch_if_allowed,
    find_down_nodes,
    has_container,
    list_objects,
)
from skep.client.deploy.request import check_stack_owner
from skep.client.exit_codes import ExitCode
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_error, print_lines, print_warning
from skep.client.waiting import add_detach_flag, add_timeout_flag, wait

_KINDS = ("service", "secret", "config", "network")
"""The kinds of a stack's objects, in the order of their removal."""


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("stacks", metavar="STACK", nargs="*", help="name of a stack")
    add_environment_flag(parser, help_text="remove this environment of the compose file")
    add_file_flags(parser, has_profiles=False)
    add_detach_flag(parser, "do not wait for the tasks to stop")
    add_timeout_flag(parser)


def _select_stacks(args: argparse.Namespace) -> list[str]:
    """Return the stacks to remove. SKEP_ENV selects none, or `rm $UNSET` would remove its stack."""
    if not args.environment:
        if not args.stacks:
            raise UsageError("the following arguments are required: STACK, or else --env")
        return list(args.stacks)
    if len(args.stacks) > 1:
        raise UsageError("--env selects one stack: leave out the other names")
    args.stack = args.stacks[0] if args.stacks else None
    environment = select_environment(args)
    api = share_connection(args)
    settings = api.get(api_path("stacks", args.stack, "settings"), StackSettings)
    check_stack_owner(environment, settings, is_named=bool(args.stacks))
    return [args.stack]


def _run(args: argparse.Namespace) -> int:
    args.stacks = _select_stacks(args)
    if not all(stack.strip() for stack in args.stacks):
        raise UsageError("the name of a stack is empty")
    api, stacks, removed = connect(args), [*dict.fromkeys(args.stacks)], []
    previews = []
    for stack in stacks:
        try:
            if is_preview(api, stack):
                start_preview_removal(api, stack)
                previews.append(stack)
            else:
                _remove_stack(api, stack)
            removed.append(stack)
        except SkepError as error:
            print_error(f"{args.prog}: {strip_rpc_prefix(error.message)}")
    exit_code = ExitCode.OK
    if removed and not args.detach:
        on_timeout = "the tasks go on stopping: run the command again to wait for them"
        others = [stack for stack in removed if stack not in previews]
        exit_code = wait(args, partial(_poll, api, others, previews), on_timeout=on_timeout)
    return exit_code if removed == stacks else ExitCode.FAILED


def _remove_stack(api: ApiClient, stack: str) -> None:
    """Remove a stack's objects. Errors: Conflict if any object stays."""
    services = list_objects(api, "/services", Service, _get_filters(stack))
    status = None if services else _inspect_empty_stack(api, stack)
    volumes, unfilled = _find_volumes(api, services)
    errors: list[str] = []
    # The history goes with a stack's last service, but a failed first deploy leaves none.
    is_empty = not (isinstance(status, StackStatus) and _remove_history(api, status))
    for kind in _KINDS:
        # List each kind late: a deploy in progress can add objects until the services are gone.
        for name, object_id in _list_ids(api, stack, kind):
            is_empty = False
            print_lines([f"Removing {kind} {name}"])
            try:
                api.call("DELETE", api_path(f"{kind}s", object_id))
            except ErrorResponse as error:
                if error.http_status != HTTPStatus.NOT_FOUND:
                    errors.append(f"{kind} {name}: {strip_rpc_prefix(error.message)}")
        if errors and kind == "service":
            break  # a service that stays keeps its secrets and networks
    if is_empty and isinstance(status, ErrorResponse):
        raise status  # lists hide another scope's objects, so the stack may still run
    if is_empty:
        print_error(f"Nothing found in stack: {stack}")
        suggest_stacks(api, stack)
    print_lines(_describe_data(api, stack, services, volumes, unfilled))
    if errors:
        raise Conflict("\n  ".join([f"stack {stack} was not removed completely:", *errors]))


def _inspect_empty_stack(api: ApiClient, stack: str) -> StackStatus | ErrorResponse | None:
    """Return the status of a stack without services, or the refusal to inspect it.

    Errors:  Conflict if its first deploy would create the services after the removal.
    """
    try:
        status = api.get(api_path("stacks", stack), StackStatus)
    except ErrorResponse as error:
        if error.http_status not in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
            raise
        return error if error.http_status == HTTPStatus.FORBIDDEN else None
    if status.Revision is not None and not status.Revision.State.is_final:
        raise Conflict(
            f"stack {stack} has no services yet, but its deploy is in progress: "
            f"end it with `skep stack rollback {stack}`"
        )
    return status


def _remove_history(api: ApiClient, status: StackStatus) -> bool:
    """Delete a stack's revisions, and return whether it has any. Older managers keep them."""
    if status.Revision is None:
        return False
    try:
        api.call("DELETE", api_path("stacks", status.Name, "revisions"))
        print_lines([f"Removing the history of {status.Name}"])
    except ErrorResponse as error:
        is_known = error.http_status not in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED)
        reason = strip_rpc_prefix(error.message) if is_known else "the managers need release 0.6.0"
        print_warning(f"the history of {status.Name} stays: {reason}")
    return True


def _get_filters(stack: str) -> dict[str, list[str]]:
    return {"label": [f"{NAMESPACE_LABEL}={stack}"]}


def _list_ids(api: ApiClient, stack: str, kind: str) -> list[tuple[str, str]]:
    """Return the names and ids of a stack's objects of one kind."""
    objects = list_objects(api, f"/{kind}s", dict[str, Any], _get_filters(stack))
    if kind == "network":  # a standalone manager before 0.5.0 ignores the filter
        objects = [n for n in objects if (n.get("Labels") or {}).get(NAMESPACE_LABEL) == stack]
    return sorted(
        (item.get("Spec", item)["Name"], item.get("ID") or item["Id"]) for item in objects
    )


def _find_volumes(api: ApiClient, services: Sequence[Service]) -> tuple[dict[str, str], set[str]]:
    """Return the services' named volumes, and those whose data copy ends with the removal.

    Each of the former has a phrase that names its nodes, if they are known.
    """
    volumes, unfilled = {}, set()
    for service in services:
        container = service.Spec.TaskTemplate.ContainerSpec
        mounts = [] if container is None else container.Mounts
        names = [m.Source for m in mounts if m.Type in ("volume", "cluster") and m.Source]
        path = api_path("services", service.ID, "volumes")
        known = fetch_if_allowed(api, path, ServiceVolumes) if names else None
        for volume in known.Volumes if known else ():
            more = volume.NodeCount - len(volume.Nodes)
            nodes = ", ".join(volume.Nodes) + (f" and {more} more" if more else "") or volume.Home
            volumes[volume.Name] = f" on {nodes}" if nodes else ""
            if volume.IsUnfilled:
                unfilled.add(volume.Name)
        for name in names:
            if known is None or "{{" not in name:  # the managers expand templates
                volumes.setdefault(name, "")
    return {name: nodes for name, nodes in volumes.items() if name not in unfilled}, unfilled


def _describe_data(
    api: ApiClient,
    stack: str,
    services: Sequence[Service],
    volumes: Mapping[str, str],
    unfilled: set[str],
) -> Iterator[str]:
    names = {service.Spec.Name for service in services}
    all_claims = fetch_if_allowed(api, "/cluster/claims", list[ClaimStatus])
    claims = [c for c in all_claims or () if c.Service in names or c.Name in volumes]
    claims = [claim for claim in claims if claim.Name not in unfilled]
    yield from (f"Discarding the unfinished copy {name}" for name in sorted(unfilled))
    for group in (service.Spec for service in services if has_role_probe(service.Spec.Labels)):
        members = [claim for claim in claims if claim.Service == group.Name and claim.Slot]
        if owned := sorted({name for member in members for name in member.Volumes}):
            yield (
                f"Keeping the data of {group.Name} on "
                f"{', '.join(dict.fromkeys(member.Hostname for member in members))} for a later "
                f"deploy. To discard it, run `skep volume rm {' '.join(owned)}`."
            )
            claims = [claim for claim in claims if claim not in members and claim.Name not in owned]
            volumes = {name: nodes for name, nodes in volumes.items() if name not in owned}
    yield from (f"Keeping volume {name}{nodes}" for name, nodes in sorted(volumes.items()))
    yield from (f"Keeping claim {claim.Name} on {claim.Hostname}" for claim in claims)
    if volumes or claims:
        commands = [
            *(["`skep volume release VOLUME`"] if claims else []),
            *(["`docker volume rm VOLUME` on its node"] if volumes else []),
        ]
        yield f"The data stays for a later deploy. To discard it, run {' and '.join(commands)}."
        if volumes and claims:
            yield "`skep volume rm VOLUME` does both."
    for claim in all_claims or ():  # a failed first deploy leaves these without a service
        if claim.IsUncleaned and claim.Service.startswith(f"{stack}_"):
            yield (
                f"The volume {claim.Name} on {claim.Hostname} is an uncleaned copy: "
                f"`skep volume rm {claim.Name}` deletes it."
            )


def _poll(
    api: ApiClient, stacks: Sequence[str], previews: list[str], progress: Progress
) -> ExitCode | None:
    """Check the removals. A preview leaves `previews` once it is gone."""
    while previews:
        if not poll_preview_removal(api, previews[0], progress):
            return None
        del previews[0]
    tasks = [t for stack in stacks for t in list_objects(api, "/tasks", Task, _get_filters(stack))]
    tasks = [*filter(has_container, tasks)]
    for stack in stacks:
        if _list_ids(api, stack, "service"):
            progress.warn(f"stack {stack} has services again: another command has deployed it")
            return ExitCode.FAILED
    down_nodes = find_down_nodes(api, tasks)
    if any(task.NodeID not in down_nodes for task in tasks):
        progress.update("Waiting for the tasks to stop")
        return None
    progress.update()
    for name in sorted(down_nodes.values()):
        progress.warn(f"node {name} is down: its tasks may run until it returns")
    return ExitCode.OK


RM = Command(
    description="Remove the services, secrets, configs and networks of stacks, with their history, "
    "and wait until their tasks have stopped. Volumes and claims stay, and are listed. "
    "Rotated secrets are deleted too, so the next deploy has the values in its files. "
    "A preview is removed as on its expiry, with the volumes that it created.\n\n"
    "Exit codes: 0: removed, or there was nothing to remove; 1: an object could not be removed; "
    "4: timed out; 5: no response from the daemon.",
    examples=("skep stack rm shop", "skep stack rm --timeout 2m shop blog"),
    add_arguments=_add_arguments,
    run=_run,
)
