"""Run a user's shell command in a container, as a health check does: it dies with its caller."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, nullcontext
from dataclasses import dataclass
from typing import Final

from agent.data.env import DataEnv, StepProgress
from engine.containers.env import ContainersEnv
from engine.containers.exec_create import check_can_exec, prepare_process, publish_exec_event
from engine.containers.exec_instance import ExecInstance
from engine.containers.secret_env import mask_output, read_secret_values
from engine.runtime.ports.runtime import MonitorStream
from skep.api.errors import Internal, SkepError
from skep.api.frames import Stream
from skep.api.ids import new_id
from skep.api.recipes.recipe import WARNING_PREFIX
from skep.api.script_guard import build_guarded_command
from skep.api.types.data.volume_operations import select_last_lines
from skep.api.types.data.volume_steps import (
    SWITCHOVER_TIMEOUT_S,
    FlushTask,
    RunSwitchover,
    StepDone,
)
from skep.api.types.exec import ExecCreateRequest
from skep.process.tasks import run_to_completion

HOOK_TIMEOUT_S: Final = 600.0
_KEPT_BYTES: Final = 640 << 10
"""More than a secret can have, so that the shown end cuts none in half."""


class CommandFailed(Internal):
    """A user's command has failed. Its last lines stay out of the message, which viewers see."""

    def __init__(self, message: str, output: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.output = [*output]


def get_output(error: BaseException) -> list[str]:
    """Return the last lines of the command that has caused an error, if any."""
    return error.output if isinstance(error, CommandFailed) else []


@dataclass(frozen=True, slots=True)
class ShellCommand:
    """A command; `name` is its subject in messages.

    timeout_s:  the limit of its run; with `write`, the limit of its silence.
    write:      takes its stdout, which otherwise only explains a failure.
    on_start:   takes its pid.
    variables:  additions to its environment, as `NAME=VALUE`.
    """

    name: str
    script: str
    timeout_s: float
    write: Callable[[bytes], Awaitable[None]] | None = None
    on_start: Callable[[int], Awaitable[None]] | None = None
    variables: Sequence[str] = ()


async def flush_task(env: DataEnv, step: FlushTask, _progress: StepProgress) -> StepDone:
    """Run a move's flush command. Errors: CommandFailed."""
    command = ShellCommand("the flush command", step.Command, HOOK_TIMEOUT_S)
    await run_in_container(env.containers, step.ContainerID, command)
    return StepDone()


async def run_switchover(env: DataEnv, step: RunSwitchover, _progress: StepProgress) -> StepDone:
    """Run a replication group's switchover command. Errors: CommandFailed."""
    variables = f"SKEP_CANDIDATE={step.Candidate}", f"SKEP_CANDIDATE_SLOT={step.CandidateSlot}"
    command = ShellCommand(
        "the switchover command", step.Command, SWITCHOVER_TIMEOUT_S, variables=variables
    )
    await run_in_container(env.containers, step.ContainerID, command)
    return StepDone()


async def run_in_container(
    env: ContainersEnv, container_id: str, command: ShellCommand
) -> list[str]:
    """Run a command as the container's user, and return its warnings.

    Errors:  CommandFailed, and those of `write`.
    """
    request = ExecCreateRequest(
        Cmd=build_guarded_command(command.script),
        Env=[*command.variables],
        AttachStdout=True,
        AttachStderr=True,
    )
    instance = ExecInstance(id=new_id(), container_id=container_id, request=request)
    output = bytearray()
    try:
        try:
            record = env.store.get(container_id)
            check_can_exec(record)
            secrets = await read_secret_values(env, record)
            publish_exec_event(env, record, instance, f"exec_start: sh -c {command.script}")
            spec = await prepare_process(env, record, instance, None)
            monitored, stream = await env.monitor.exec(spec)
        except SkepError as error:
            raise CommandFailed(f"{command.name} cannot start: {error.message}") from error
        exit_code = None
        try:
            if command.on_start is not None:
                await command.on_start(monitored.pid)
            await _copy_output(stream, command, output)
            exit_code = (await env.monitor.wait(monitored)).exit_code
            outcome = "was killed" if exit_code is None else f"exited with code {exit_code}"
        except TimeoutError:
            state = "printed nothing for" if command.write else "did not end within"
            outcome = f"{state} {command.timeout_s:g} s"
        finally:
            with closing(stream) if stream else nullcontext():
                if exit_code is None:
                    await env.runtime.end_script(monitored.pid)
            code = str(137 if exit_code is None else exit_code)
            publish_exec_event(env, record, instance, "exec_die", exitCode=code)
    finally:
        await run_to_completion(env.bundles.remove_exec(container_id, instance.id))
    if exit_code == 0 and WARNING_PREFIX.encode() not in output:
        return []
    text = await mask_output(env, record, secrets, bytes(output), is_truncated=exit_code is None)
    lines = text.decode(errors="replace").splitlines()
    if exit_code != 0:
        raise CommandFailed(f"{command.name} {outcome}", select_last_lines(lines))
    warnings = (line for line in lines if line.startswith(WARNING_PREFIX))
    return select_last_lines([line.removeprefix(WARNING_PREFIX) for line in warnings])


async def _copy_output(
    stream: MonitorStream | None, command: ShellCommand, output: bytearray
) -> None:
    async with asyncio.timeout(command.timeout_s) as timeout:
        while stream is not None and (chunk := await stream.read()) is not None:
            stream_id, payload = chunk
            if command.write is not None and stream_id == Stream.STDOUT:
                timeout.reschedule(None)  # a slow repository is not the command's fault
                await command.write(payload)
                timeout.reschedule(asyncio.get_running_loop().time() + command.timeout_s)
            else:
                output += payload
                del output[:-_KEPT_BYTES]
