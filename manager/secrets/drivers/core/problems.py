"""Show a driver's error in the status of a task whose start or reload waits for it."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.reload_progress import is_reloading
from manager.state.objects.secret import Secret
from manager.state.objects.task import Task
from manager.state.queries.secret_names import get_original_name
from skep.api.types.tasks import TaskState

_WORD_WITH_DIGIT: Final = re.compile(r"\S*[0-9]\S*")


def with_driver_error(task: Task, secret: Secret, reason: str) -> Task:
    """Return a task with the error of a secret's driver, or without it if `reason` is "".

    The same object is returned if nothing should be stored, so that retries do not fill the Raft
    log: if another secret's error is shown, or if the errors differ only in times and ids.
    """
    driver = "" if secret.spec.Driver is None else secret.spec.Driver.Name
    prefix = f"secret {get_original_name(secret)}: driver {driver}: "
    old, new = task.status.Err, reason and prefix + reason
    is_waiting = task.status.State is TaskState.ASSIGNED or is_reloading(task)
    if not is_waiting or (old and not old.startswith(prefix)):
        return task
    if is_same_error(old, new):
        return task
    return replace(task, status=replace(task.status, Err=new))


def is_same_error(first: str, second: str) -> bool:
    """Return whether two messages are equal apart from words with digits."""
    return _WORD_WITH_DIGIT.sub("0", first) == _WORD_WITH_DIGIT.sub("0", second)
