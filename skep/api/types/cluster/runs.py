"""Types for `skep run`: one-off tasks and on-demand job runs. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from msgspec import Struct, field

from skep.api.types.objects import Uint
from skep.api.types.tasks import TaskState

TRIAL_LABEL: Final = "internal.skep.trial"
"""Marks the task of a trial restore. The value lists `VOLUME=STAGING_VOLUME`, with commas."""

ONE_OFF_LABEL: Final = "internal.skep.one-off"
"""The label that marks one-off tasks. Its value is the initial TTY size, `ROWS,COLUMNS`, or ""."""

UNKNOWN_OUTCOME: Final = "the command may still run, and its outcome is unknown"

LEASE_S: Final = 20.0
"""The managers remove a one-off task if no client renews its lease within this time."""


class OneOffRequest(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings of a one-off task that override its service's task spec.

    Slot:         the slot or the node whose volumes the task mounts.
    Entrypoint:   overrides the service's entrypoint; [""] clears it.
    Env:          `NAME=VALUE`, without placeholders.
    ConsoleSize:  the terminal's rows and columns.
    """

    Cmd: list[str] = field(default_factory=list)
    Slot: str = ""
    Entrypoint: list[str] = field(default_factory=list)
    Env: list[str] = field(default_factory=list)
    User: str = ""
    WorkingDir: str = ""
    Tty: bool = False
    OpenStdin: bool = False
    ConsoleSize: tuple[Uint, Uint] | None = None


class RunTask(Struct, frozen=True, kw_only=True):
    """A one-off task, or a task of a job run.

    ExitCode:  None unless the command has run and exited on its own.
    Err:       why the task is waiting, or why it has no exit code.
    """

    ID: str
    Name: str
    Node: str = ""
    State: TaskState
    ContainerID: str = ""
    Tty: bool = False
    ExitCode: int | None = None
    Err: str = ""


class JobRunState(StrEnum):
    """The state of a job run. RETRYING means that a failed task is restarted indefinitely."""

    RUNNING = "running"
    RETRYING = "retrying"
    COMPLETE = "complete"
    FAILED = "failed"
    REPLACED = "replaced"


class JobRunStatus(Struct, frozen=True, kw_only=True):
    """A run of a job, with its tasks, oldest first."""

    Iteration: int
    State: JobRunState
    Tasks: list[RunTask] = field(default_factory=list)


class JobRunResponse(Struct, frozen=True, kw_only=True):
    """The run that a request has started.

    MustWait:  no run was started, since the job is still running and its overlap policy is `wait`.
    """

    Iteration: int = 0
    MustWait: bool = False
