"""Read the environment variables that a container gets from secrets; only its processes see them.

The record stores only the paths of the in-memory files that hold the values. Each start, exec and
health check reads these files again, so a restarted daemon needs no other state.
"""

from __future__ import annotations

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.env_files import parse_env_secret
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.labels.secret_variables import to_variable_value


def list_secret_names(record: ContainerRecord) -> list[str]:
    """Return the names of a container's secret variables."""
    return [*record.secret_env_files, *record.secret_env]


async def read_secret_env(env: ContainersEnv, record: ContainerRecord) -> list[str]:
    """Return a container's secret variables as `NAME=VALUE`.

    Errors:  InvalidArgument (not a valid variable value), Conflict (a secret file is missing).
    """
    paths = [*{*record.secret_env.values(), *record.secret_env_files.values()}]
    if not paths:
        return []
    try:
        contents = dict(zip(paths, await env.files.read_files(paths), strict=True))
    except NotFound as error:
        raise Conflict(
            "the container's task has ended, so its secrets are deleted: the service starts new "
            "tasks itself, and `docker service update --force` replaces those that run"
        ) from error
    env_files = {
        path: parse_env_secret(contents[path]) for path in {*record.secret_env_files.values()}
    }
    return [
        *(
            f"{name}={env_files[path][name]}"
            for name, path in record.secret_env_files.items()
            if name in env_files[path]
        ),
        *(_format_variable(name, contents[path]) for name, path in record.secret_env.items()),
    ]


def _format_variable(name: str, content: bytes) -> str:
    try:
        return f"{name}={to_variable_value(name, content)}"
    except InvalidArgument as error:
        raise InvalidArgument(
            f"the secret's content cannot be the variable {name}: {error.message}"
        ) from None
