"""Resolve the name of a service, a task or a container to a running container on any node."""

from __future__ import annotations

from http import HTTPStatus

from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict, NotFound
from skep.api.reasons.errors import ErrorReason
from skep.api.types.data.replication import MemberRole
from skep.api.types.swarm import SwarmInfo
from skep.api.types.tasks import Task, TaskState
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.objects import fetch_if_allowed, list_objects
from skep.client.output.terminal import print_warning

TARGET_HELP = "a service, a task (web.2, or its id) or a container; service/NAME names a service"

SERVICE_PREFIXES = ("service/", "svc/")
_SHORT_ID_LENGTH = 12


class _Info(Struct):
    Swarm: SwarmInfo = SwarmInfo()


class _State(Struct):
    Running: bool


class Container(Struct):
    """The part of a container's inspect response that commands need.

    primary:  its task, if it was chosen as the primary of a replication group.
    """

    Id: str
    Name: str
    State: _State
    primary: Task | None = None

    @property
    def name(self) -> str:
        """The name without Docker's leading slash."""
        return self.Name.removeprefix("/")


def find_running_container(api: ApiClient, target: str) -> Container:
    """Resolve `target`; a service to its primary, or else a running task. Errors: SkepError."""
    container = _find_container(api, target)
    if not container.State.Running:
        raise Conflict(f"{container.name} is not running")
    return container


def has_lost_role(api: ApiClient, primary: Task) -> bool:
    """Return whether a former primary is now a standby, or has a successor. Errors: SkepError."""
    roles = {task.ID: _get_role(task) for task in _list_running(api, primary.ServiceID)}
    own_role = roles.pop(primary.ID, None)
    has_successor = own_role is not MemberRole.PRIMARY and MemberRole.PRIMARY in roles.values()
    return own_role is MemberRole.STANDBY or has_successor


def _find_container(api: ApiClient, target: str) -> Container:
    if not target or target in SERVICE_PREFIXES:
        raise NotFound("the name of the service, task or container is empty")
    if target.startswith(SERVICE_PREFIXES):
        return _inspect_task(api, _choose_task(api, target.partition("/")[2]))
    try:
        container = _inspect(api, target)
    except ErrorResponse as error:
        # A name such as `db` can be an ambiguous prefix of ids, which is a bad request.
        if error.http_status not in (HTTPStatus.NOT_FOUND, HTTPStatus.BAD_REQUEST) or "." in target:
            raise
        try:
            task = _choose_task(api, target)
        except ErrorResponse as service_error:
            # A service of another scope, so the advice cannot help.
            if ErrorReason.NAMES_A_SERVICE in error.reasons:
                raise
            raise NotFound(f"{error.message}; {service_error.message}") from service_error
        return _inspect_task(api, task)
    if container.name != target and len(target) < _SHORT_ID_LENGTH and "." not in target:
        return _prefer_service(api, target, container)
    return container


def _prefer_service(api: ApiClient, name: str, container: Container) -> Container:
    """Return a task of the service `name`, or else the container whose id starts with `name`."""
    try:
        task = _choose_task(api, name)
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.NOT_FOUND and _has_managers(api):
            print_warning(
                f"using the container {container.name}, whose id starts with {name}; "
                f"cannot look for a service of that name: {error.message}"
            )
        return container
    return _inspect_task(api, task)


def _has_managers(api: ApiClient) -> bool:
    info = fetch_if_allowed(api, "/info", _Info)
    return info is None or bool(info.Swarm.NodeID)


def _choose_task(api: ApiClient, service: str) -> Task:
    """Return a service's primary, or its oldest task, which runs the old version in a rollout."""
    if not (running := _list_running(api, service)):
        raise Conflict(f"service {service} has no running task: see `skep service ps {service}`")
    primaries = [task for task in running if _get_role(task) is MemberRole.PRIMARY]
    candidates = primaries or [task for task in running if _get_role(task) is None]
    if len(primaries) > 1 or not candidates:
        fault = "several primaries" if primaries else "no known primary"
        raise Conflict(
            f"service {service} has {fault}: see `skep service ps {service}`, or name a member, "
            f"as in {service}.{min(task.Slot for task in running)}"
        )
    return min(candidates, key=lambda task: task.CreatedAt)


def _list_running(api: ApiClient, service: str) -> list[Task]:
    filters = {"service": [service], "desired-state": ["running", "complete"]}
    tasks = list_objects(api, "/tasks", Task, filters)
    return [task for task in tasks if task.Status.State is TaskState.RUNNING]


def _get_role(task: Task) -> MemberRole | None:
    return None if task.Status.Replication is None else task.Status.Replication.Role


def _inspect_task(api: ApiClient, task: Task) -> Container:
    return replace(_inspect(api, task.ID), primary=task if _get_role(task) else None)


def _inspect(api: ApiClient, ref: str) -> Container:
    return api.get(api_path("containers", ref, "json"), Container)
