"""Decide which of a task's variables come from which of its files of variables."""

from __future__ import annotations

from collections.abc import Sequence

from agent.core.task_files import TaskFile
from skep.api.env_files import parse_env_secret
from skep.api.errors import InvalidArgument
from skep.api.labels.secret_variables import find_env_files, parse_variables
from skep.api.types.assignments import AssignedTask


def find_env_file_targets(task: AssignedTask, files: Sequence[TaskFile]) -> dict[str, str]:
    """Return the target of the file that supplies each variable. Errors: InvalidArgument.

    As with Compose's `env_file`, a later file overrides an earlier one, and the service's own
    variables override both.
    """
    contents = {file.target: file.content for file in files}
    targets: dict[str, str] = {}
    for source in find_env_files(task.Spec, task.ServiceLabels):
        try:
            targets |= dict.fromkeys(parse_env_secret(contents[source.path]), source.path)
        except InvalidArgument as error:
            raise InvalidArgument(
                f"{source.kind} {source.name} is no file of variables: {error.message}"
            ) from None
    container = task.Spec.ContainerSpec
    own = {variable.partition("=")[0] for variable in container.Env} if container else set()
    own.update(parse_variables(task.ServiceLabels))
    return {name: target for name, target in targets.items() if name not in own}
