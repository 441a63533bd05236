"""Exec instances, kept in memory only for as long as clients may request the exit code."""

from __future__ import annotations

import asyncio
from pathlib import Path

from msgspec import UNSET, Struct, field
from msgspec.structs import replace

from engine.containers.core.exec_state import ExecEvent, ExecPhase, ExecState, advance
from engine.containers.env import ContainersEnv
from skep.api.errors import NoSuchExec
from skep.api.types.exec import ExecCreateRequest, ExecInspectResponse, ProcessConfig


class ExecInstance(Struct, frozen=True, kw_only=True):
    """The request and state of one `docker exec` command.

    `directory` belongs to the monitor that supervises the process; it is None before the start.
    `started` is set when the process starts or fails to start, and `ended` is set when it exits.
    """

    id: str
    container_id: str
    request: ExecCreateRequest
    state: ExecState = ExecState()
    directory: Path | None = None
    started: asyncio.Event = field(default_factory=asyncio.Event)
    ended: asyncio.Event = field(default_factory=asyncio.Event)

    @property
    def command(self) -> list[str]:
        """The program and its arguments; never empty."""
        return self.request.Cmd or []


def get_instance(env: ContainersEnv, exec_id: str) -> ExecInstance:
    """Return an instance. Errors: NoSuchExec (unknown, or its container was removed)."""
    instance: ExecInstance | None = env.tracker.find_exec(exec_id)
    if instance is None:
        raise NoSuchExec(exec_id)
    return instance


def put_instance(env: ContainersEnv, instance: ExecInstance) -> ExecInstance:
    """Store a new or changed instance, and return it."""
    env.tracker.get_or_create(instance.container_id).execs[instance.id] = instance
    return instance


def delete_instance(env: ContainersEnv, instance: ExecInstance) -> None:
    """Delete an instance. Do nothing if it or its container has already been removed."""
    if env.tracker.find_exec(instance.id) is not None:
        env.tracker.get_or_create(instance.container_id).execs.pop(instance.id, None)


def apply_exec_event(
    env: ContainersEnv,
    exec_id: str,
    event: ExecEvent,
    *,
    pid: int = 0,
    exit_code: int | None = None,
    directory: Path | None = None,
) -> ExecInstance:
    """Apply an event and return the updated instance. Errors: NoSuchExec, Conflict."""
    instance = get_instance(env, exec_id)
    state = advance(exec_id, instance.state, event, pid=pid, exit_code=exit_code)
    return put_instance(
        env, replace(instance, state=state, directory=directory or instance.directory)
    )


async def exec_inspect(env: ContainersEnv, exec_id: str) -> ExecInspectResponse:
    """Return the configuration and state of an exec instance. Errors: NoSuchExec."""
    instance = get_instance(env, exec_id)
    request, state = instance.request, instance.state
    return ExecInspectResponse(
        ID=instance.id,
        Running=state.phase in {ExecPhase.STARTING, ExecPhase.RUNNING},
        ExitCode=state.exit_code,
        ProcessConfig=ProcessConfig(
            tty=request.Tty,
            entrypoint=instance.command[0],
            arguments=instance.command[1:],
            privileged=request.Privileged,
            user=request.User or UNSET,
        ),
        OpenStdin=request.AttachStdin,
        OpenStderr=request.AttachStderr,
        OpenStdout=request.AttachStdout,
        ContainerID=instance.container_id,
        DetachKeys=request.DetachKeys,
        Pid=state.pid,
    )
