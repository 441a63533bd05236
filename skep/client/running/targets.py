"""Resolve the name of a service, a task or a container to a running container on any node."""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus

from msgspec import Struct

from skep.api.errors import Conflict, NotFound
from skep.api.reasons.errors import ErrorReason
from skep.api.types.tasks import Task, TaskState
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.objects import list_objects

TARGET_HELP = "a service, a task (web.2, or its id) or a container; service/NAME names a service"

SERVICE_PREFIXES = ("service/", "svc/")
_SHORT_ID_LENGTH = 12


class _State(Struct):
    Running: bool


class Container(Struct):
    """The part of a container's inspect response that commands need."""

    Id: str
    Name: str
    State: _State

    @property
    def name(self) -> str:
        """The name without Docker's leading slash."""
        return self.Name.removeprefix("/")


def find_running_container(api: ApiClient, target: str) -> Container:
    """Resolve `target`; a service to one of its running tasks. Errors: SkepError."""
    container = _find_container(api, target)
    if not container.State.Running:
        raise Conflict(f"{container.name} is not running")
    return container


def _find_container(api: ApiClient, target: str) -> Container:
    if not target or target in SERVICE_PREFIXES:
        raise NotFound("the name of the service, task or container is empty")
    if target.startswith(SERVICE_PREFIXES):
        return _inspect(api, _choose_task(api, target.partition("/")[2]).ID)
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
        return _inspect(api, task.ID)
    if container.name != target and len(target) < _SHORT_ID_LENGTH and "." not in target:
        # The service `db` comes before a container whose id happens to start with these letters.
        service_task = None
        with suppress(ErrorResponse):
            service_task = _choose_task(api, target)
        if service_task is not None:
            return _inspect(api, service_task.ID)
    return container


def _choose_task(api: ApiClient, service: str) -> Task:
    """Return a service's oldest running task, which runs the old version during a rollout."""
    filters = {"service": [service], "desired-state": ["running", "complete"]}
    tasks = list_objects(api, "/tasks", Task, filters)
    running = [task for task in tasks if task.Status.State is TaskState.RUNNING]
    if not running:
        raise Conflict(f"service {service} has no running task: see `skep service ps {service}`")
    return min(running, key=lambda task: task.CreatedAt)


def _inspect(api: ApiClient, ref: str) -> Container:
    return api.get(api_path("containers", ref, "json"), Container)
