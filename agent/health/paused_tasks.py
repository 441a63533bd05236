"""Find tasks whose container is paused: they keep their traffic, and no health check runs."""

from __future__ import annotations

from typing import Final

from engine.containers.env import ContainersEnv
from engine.core.containers.container_state import Status
from skep.api.types.node_health import NodeProblem

_BRIEF_COMMIT_S: Final = 5.0


async def check_paused_tasks(env: ContainersEnv) -> list[NodeProblem]:
    """Return a problem for each paused task, unless `docker commit` has only just paused it."""
    problems = []
    for record in env.store.all():
        if record.state.status is not Status.PAUSED or not record.is_task:
            continue
        commit_started_s = env.live.get_or_create(record.id).commit_started_s
        if commit_started_s is None:
            message = f"task {record.name} is paused: run `docker unpause {record.name}` there"
        elif env.clock.now_s() - commit_started_s >= _BRIEF_COMMIT_S:
            message = (
                f"`docker commit` has paused task {record.name}: wait until the commit ends, "
                "and use `--pause=false` next time"
            )
        else:
            continue
        problems.append(NodeProblem(reason="task-paused", message=message))
    return problems
