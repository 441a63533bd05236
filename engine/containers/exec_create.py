"""POST /containers/{id}/exec: create an exec instance in a running container."""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.exec_instance import ExecInstance, put_instance
from engine.containers.exec_process import resolve_exec_user
from engine.containers.record import ContainerRecord
from engine.core.containers.container_state import NotRunning, Status
from engine.core.containers.detach_keys import parse_detach_keys
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_exec_id
from skep.api.types.exec import ExecCreateRequest


async def exec_create(env: ContainersEnv, ref: str, request: ExecCreateRequest) -> str:
    """Return the id of a new exec instance; nothing runs before it is started.

    Errors:  NoSuchContainer, InvalidArgument (no command, variables, detach keys, user),
             NotRunning, Conflict (paused, restarting).
    """
    if not request.Cmd:
        raise InvalidArgument("No exec command specified")
    parse_detach_keys(request.DetachKeys)
    check_env_variables(request.Env or [])
    record = env.store.resolve(ref)
    check_can_exec(record)
    if request.User:
        await resolve_exec_user(env, record, request.User)
        record = env.store.get(record.id)
        check_can_exec(record)
    exec_id = new_exec_id(record.id)
    instance = put_instance(env, ExecInstance(id=exec_id, container_id=record.id, request=request))
    publish_exec_event(env, record, instance, f"exec_create: {' '.join(instance.command)}")
    return instance.id


def check_can_exec(record: ContainerRecord) -> None:
    """Raise NotRunning or Conflict unless the container can run a command."""
    match record.state.status:
        case Status.RUNNING:
            return
        case Status.PAUSED:
            raise Conflict(f"container {record.id} is paused, unpause the container before exec")
        case Status.RESTARTING:
            raise Conflict(
                f"container {record.id} is restarting, wait until the container is running"
            )
        case _:
            raise NotRunning(record.id)


def check_env_variables(variables: list[str]) -> None:
    """Raise InvalidArgument for an environment variable without a name."""
    for variable in variables:
        if not variable or variable.startswith("="):
            raise InvalidArgument(f"invalid environment variable: {variable}")
        if "\0" in variable:
            raise InvalidArgument("invalid environment variable: contains a NUL character")


def publish_exec_event(
    env: ContainersEnv,
    record: ContainerRecord,
    instance: ExecInstance,
    action: str,
    **attributes: str,
) -> None:
    """Publish a container event with the exec's id as `execID`."""
    publish_event(env, record, action, execID=instance.id, **attributes)
