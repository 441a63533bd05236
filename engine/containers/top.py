"""GET /containers/{id}/top: the processes of a container, listed by the host's `ps`."""

from __future__ import annotations

import shlex

from engine.containers.core.container_state import NotRunning, Status
from engine.containers.core.secret_env import check_process_table
from engine.containers.env import ContainersEnv
from engine.containers.events import publish_event
from engine.containers.secret_env import list_secret_names
from engine.core.process_table import ProcessTable, check_ps_arguments, select_processes
from skep.api.errors import Conflict, InvalidArgument

DEFAULT_PS_ARGUMENTS = "-ef"


async def top(env: ContainersEnv, ref: str, ps_arguments: str) -> ProcessTable:
    """Return the container's processes with the columns that `ps_arguments` selects.

    Errors:  NoSuchContainer, NotRunning, Conflict (restarting), InvalidArgument, Forbidden.
    """
    record = env.store.resolve(ref)
    arguments = _parse_ps_arguments(ps_arguments or DEFAULT_PS_ARGUMENTS)
    if record.state.status is Status.RESTARTING:
        raise Conflict(f"container {record.id} is restarting, wait until the container is running")
    if not record.state.has_process:
        raise NotRunning(record.id)
    pids = await env.processes.list_pids(record.state.pid)
    table = select_processes(await env.processes.run_ps(arguments), pids)
    if arguments != [DEFAULT_PS_ARGUMENTS]:
        check_process_table(table, list_secret_names(record))
    publish_event(env, record, "top")
    return table


def _parse_ps_arguments(text: str) -> list[str]:
    try:
        arguments = shlex.split(text)
    except ValueError as error:
        raise InvalidArgument(f"invalid ps arguments {text!r}: {error}") from error
    check_ps_arguments(arguments)
    return arguments
