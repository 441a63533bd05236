"""The first status of a task without a record."""

import pytest

from agent.tasks.core.adoption import adopt_status
from skep.api.types.tasks import (
    PASSWORD_PENDING,
    PASSWORD_REFUSED,
    UNHEALTHY,
    TaskState,
    TaskStatus,
)


@pytest.mark.parametrize(
    ("state", "error"),
    [
        (TaskState.READY, "waits for db to be healthy"),
        (TaskState.RUNNING, "cannot renew the lease: Vault is sealed"),
    ],
)
def test_wait_reason_and_credential_notice_are_dropped(state, error):
    assert adopt_status(TaskStatus(State=state, Err=error)) == TaskStatus(State=state)


@pytest.mark.parametrize(
    ("state", "error"),
    [
        (TaskState.RUNNING, UNHEALTHY),
        (TaskState.RUNNING, PASSWORD_PENDING),
        (TaskState.RUNNING, PASSWORD_REFUSED),
        (TaskState.FAILED, "task: non-zero exit (1)"),
    ],
)
def test_errors_of_health_passwords_and_ended_tasks_stay(state, error):
    status = TaskStatus(State=state, Err=error)

    assert adopt_status(status) == status
