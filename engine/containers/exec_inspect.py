"""GET /exec/{id}/json: inspect an exec instance."""

from __future__ import annotations

from msgspec import UNSET

from engine.containers.env import ContainersEnv
from engine.containers.exec_instance import get_instance
from engine.core.containers.exec_state import ExecPhase
from skep.api.types.exec import ExecInspectResponse, ProcessConfig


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
