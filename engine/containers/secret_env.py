"""Read a container's secrets: for the variables of its processes, and to mask their output.

The record stores only the paths of the in-memory files that hold the values. Each start, exec and
health check reads these files again, so a restarted daemon needs no other state.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from engine.containers.core.secret_env import SecretMask
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from skep.api.env_files import parse_env_secret
from skep.api.errors import Conflict, InvalidArgument, NotFound, SkepError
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


async def read_secret_values(env: ContainersEnv, record: ContainerRecord) -> set[bytes]:
    """Return the values of a container's secret variables and files.

    Errors:  as `read_secret_env`.
    """
    values = {item.partition("=")[2].encode() for item in await read_secret_env(env, record)}
    if record.secret_files:
        with suppress(NotFound):  # the task has ended
            values.update(await env.files.read_files(record.secret_files))
    return values


async def mask_output(
    env: ContainersEnv,
    record: ContainerRecord,
    secrets: set[bytes],
    output: bytes,
    *,
    is_truncated: bool,
    mask: SecretMask | None = None,
) -> bytes:
    """Mask a command's output. `secrets` are the container's values at the command's start."""
    if not output or not secrets:
        return output
    with suppress(SkepError):  # a reload may have switched the files while the command ran
        secrets = secrets | await read_secret_values(env, record)
    mask = mask or SecretMask()
    return await asyncio.to_thread(mask.apply, output, secrets, is_truncated=is_truncated)


def _format_variable(name: str, content: bytes) -> str:
    try:
        return f"{name}={to_variable_value(name, content)}"
    except InvalidArgument as error:
        raise InvalidArgument(
            f"the secret's content cannot be the variable {name}: {error.message}"
        ) from None
