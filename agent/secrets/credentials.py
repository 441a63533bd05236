"""Per-task credentials that the node obtains: leased secrets and the identity token."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import structlog

from agent.executor.core.task_files import TaskFileMount
from agent.executor.core.task_to_container import TemplateNodeInfo, build_template_context
from agent.executor.task_storage import CredentialFiles
from agent.secrets.env import IDENTITY_SUFFIX, LEASES_SUFFIX, CredentialsEnv
from agent.secrets.identity_token import TokenFile, TokenIssuer
from agent.secrets.leases import delivery
from agent.secrets.leases.task_leases import TaskLeases, VaultPool, revoke_all
from agent.secrets.notices import TaskNotices
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Internal, SkepError
from skep.api.labels.identity_token import parse_token_settings
from skep.api.labels.table.privileges import IDENTITY_AUDIENCE
from skep.api.types.cluster.assignments import AssignedSecret, AssignedTask
from skep.api.types.tasks import TaskState, TaskStatus
from skep.process.backoff import RandomSource
from skep.process.clock import Clock

log = structlog.get_logger(__name__)


@dataclass(slots=True)
class _TaskEntry:
    """The credentials of one task, and the loops that keep them current."""

    notices: TaskNotices
    leases: TaskLeases | None = None
    token_file: TokenFile | None = None
    loops: dict[str, asyncio.Task[Any]] = field(default_factory=dict)


class TaskCredentials:
    """Holds the credentials of a node's tasks. Tasks without credentials have no overhead.

    on_notice:  called with a task's id when its notices (problems shown in its status) change.
    """

    def __init__(
        self,
        files: CredentialFiles,
        clock: Clock,
        random: RandomSource,
        on_notice: Callable[[str], None],
        get_level: Callable[[], CompatibilityLevel],
    ) -> None:
        self.issuer = TokenIssuer(clock)
        self._env = CredentialsEnv(files, clock, random, self.issuer.issue, self._spawn, get_level)
        self._on_notice = on_notice
        self._task_entries: dict[str, _TaskEntry] = {}
        self._group: asyncio.TaskGroup | None = None
        self._pool: VaultPool | None = None

    async def restore(self, group: asyncio.TaskGroup, active_task_ids: set[str]) -> None:
        """Resume the leases of active tasks, and revoke the rest. Renewal loops run in `group`."""
        self._group = group
        for entry in await self._env.files.list_entries():
            task_id = entry.rpartition(".")[0]
            if entry.endswith(LEASES_SUFFIX):
                leases = self._open_leases(task_id, await self._env.files.read(entry))
                if task_id not in active_task_ids:
                    leases.release()
                    del self._task_entries[task_id]
            elif task_id not in active_task_ids:
                await self._env.files.remove(entry)

    async def close(self) -> None:
        """Close the connections to Vault. Leases stay valid across a daemon restart."""
        if self._pool is not None:
            await self._pool.aclose()

    def annotate(self, task_id: str, status: TaskStatus) -> TaskStatus:
        """Return a task's status with any credential problems added."""
        task_entry = self._task_entries.get(task_id)
        return status if task_entry is None else task_entry.notices.annotate(status)

    def set_notice(self, task_id: str, event: str, text: str) -> None:
        """Report in a task's status why it waits, and log `event`. Empty text clears the notice."""
        if text or task_id in self._task_entries:
            self._ensure_task_entry(task_id).notices.set_problem(event, text, event)

    async def resolve(
        self, task: AssignedTask, node: TemplateNodeInfo, assigned: Mapping[str, AssignedSecret]
    ) -> Mapping[str, AssignedSecret]:
        """Return a task's secrets by id, with the values of leased secrets filled in.

        Waits while Vault or the managers are unavailable. Errors: SkepError if a request is denied.
        """
        container = task.Spec.ContainerSpec
        ids = [reference.SecretID for reference in container.Secrets] if container else []
        secrets = {id_: assigned[id_] for id_ in ids if id_ in assigned}
        leased = [secret for secret in secrets.values() if secret.LeaseLabels]
        if len(secrets) < len(set(ids)) or not (leased or self._find_leases(task.ID)):
            return secrets
        leases = self._find_leases(task.ID) or self._open_leases(task.ID, None)
        return secrets | await delivery.resolve(leases, leased, build_template_context(task, node))

    async def prepare_token(self, task: AssignedTask) -> list[TaskFileMount]:
        """Write a task's identity token, if it has one; return its mount. Errors: SkepError."""
        token_file = self._open_token_file(task)
        return [] if token_file is None else [await token_file.prepare()]

    async def prepare_start(
        self, task: AssignedTask, write_files: Callable[[], Awaitable[object]]
    ) -> None:
        """Refresh credentials that became stale since the task was prepared. Errors: SkepError."""
        await self.prepare_token(task)
        if (leases := self._find_leases(task.ID)) is not None:
            await delivery.replace_before_start(leases, write_files)

    def follow(
        self,
        task: AssignedTask,
        state: TaskState,
        switch_files: Callable[[], Awaitable[None]] | None,
    ) -> None:
        """Start the renewal loops that the task's state requires, or clean up if it has ended."""
        if state > TaskState.RUNNING:
            self.release(task.ID)
            return
        with suppress(InvalidSpec):  # an older release may have accepted invalid labels
            if state >= TaskState.READY and (token_file := self._open_token_file(task)):
                self._start_loop(task.ID, "token", token_file.run)
        if state is TaskState.RUNNING and (leases := self._find_leases(task.ID)):
            self._start_loop(task.ID, "leases", lambda: delivery.follow(leases, task, switch_files))

    def release(self, task_id: str) -> None:
        """Revoke a task's leases and delete its token, in the background."""
        task_entry = self._task_entries.pop(task_id, None)
        if task_entry is None:
            return
        for loop in task_entry.loops.values():
            loop.cancel()
        if task_entry.leases is not None:
            task_entry.leases.release()
        if task_entry.token_file is not None:
            self._spawn(self._env.files.remove(task_id + IDENTITY_SUFFIX))

    def _ensure_task_entry(self, task_id: str) -> _TaskEntry:
        if task_id not in self._task_entries:
            env = self._env
            notices = TaskNotices(task_id, env.clock, env.random, lambda: self._on_notice(task_id))
            self._task_entries[task_id] = _TaskEntry(notices)
        return self._task_entries[task_id]

    def _find_leases(self, task_id: str) -> TaskLeases | None:
        task_entry = self._task_entries.get(task_id)
        return None if task_entry is None else task_entry.leases

    def _open_leases(self, task_id: str, stored: bytes | None) -> TaskLeases:
        self._pool = self._pool or VaultPool()
        task_entry = self._ensure_task_entry(task_id)
        task_entry.leases = TaskLeases(self._env, self._pool, task_id, task_entry.notices, stored)
        self._spawn(task_entry.leases.run())
        return task_entry.leases

    def _open_token_file(self, task: AssignedTask) -> TokenFile | None:
        if not IDENTITY_AUDIENCE.is_set(task.ServiceLabels):
            return None
        task_entry = self._ensure_task_entry(task.ID)
        if task_entry.token_file is None and (settings := parse_token_settings(task.ServiceLabels)):
            task_entry.token_file = TokenFile(self._env, task.ID, settings, task_entry.notices)
        return task_entry.token_file

    def _start_loop(
        self, task_id: str, name: str, run: Callable[[], Coroutine[Any, Any, None]]
    ) -> None:
        loops = self._task_entries[task_id].loops
        if name not in loops:
            loops[name] = self._spawn(run())

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[SkepError | None]:
        assert self._group is not None
        task = self._group.create_task(_capture_error(work), name="task.credentials")
        task.add_done_callback(lambda _: work.close())  # in case it is cancelled before it starts
        return task


async def remove_credentials(files: CredentialFiles) -> None:
    """Revoke and delete all credentials, for a node that has left its swarm. Errors: Internal."""
    entries = await files.list_entries()
    if lease_entries := [entry for entry in entries if entry.endswith(LEASES_SUFFIX)]:
        await revoke_all(files, lease_entries)
    for entry in entries:
        await files.remove(entry)


async def _capture_error(work: Awaitable[None]) -> SkepError | None:
    try:
        await work
    except SkepError as error:
        return error
    except Exception as error:  # must not cancel the other tasks of the task group
        log.exception("task.credentials_broke")
        return Internal(f"internal error: {type(error).__name__}")
    return None
