"""Read a container's secret variables, which only its processes get.

The record has the paths of the values, which are files in memory. Each start, exec and health check
reads them again, so a restarted daemon needs nothing else.
"""

from __future__ import annotations

from api.errors import Conflict, InvalidArgument, NotFound
from api.secret_variables import to_variable_value
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord


async def read_secret_env(env: ContainersEnv, record: ContainerRecord) -> list[str]:
    """Return a container's secret variables as `NAME=VALUE`.

    Errors:  InvalidArgument for content that cannot be a variable; Conflict if a file is gone.
    """
    if not record.secret_env:
        return []
    try:
        contents = await env.files.read_files([*record.secret_env.values()])
    except NotFound as error:
        raise Conflict(
            "the container's task has ended, so its secrets are deleted: the service starts new "
            "tasks itself, and `docker service update --force` replaces those that run"
        ) from error
    return [_format_variable(*pair) for pair in zip(record.secret_env, contents, strict=True)]


def _format_variable(name: str, content: bytes) -> str:
    try:
        return f"{name}={to_variable_value(name, content)}"
    except InvalidArgument as error:
        raise InvalidArgument(
            f"the secret's content cannot be the variable {name}: {error.message}"
        ) from None
