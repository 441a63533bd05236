"""Fetch the values that assigned tasks need from secret drivers. Runs only on the leader."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from functools import partial
from typing import Final

import structlog

from manager.dispatcher.core.driver_values import ReuseScope, is_plugin_secret
from manager.dispatcher.loop import DispatchLoop
from manager.loops.controller import NEVER, run_controller
from manager.secrets.core.validate import SECRET_LIMIT_BYTES
from manager.secrets.drivers.core.protocol import (
    CAPABILITY,
    GET_SECRET,
    DriverResponse,
    build_request,
    is_same_error,
    with_driver_error,
)
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.secret import Secret
from manager.state.objects.task import Task
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError
from skep.api.http.bodies import build_json_decoder
from skep.api.plugins.client import PluginClient
from skep.api.plugins.discovery import PluginDirectories, PluginError
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_BACKOFF: Final = Backoff(initial_s=1.0, max_s=30.0)
_decode_response: Callable[[bytes], DriverResponse] = build_json_decoder(DriverResponse)


class DriverLoop:
    """Runs one worker for each reuse scope that has waiting tasks.

    A reuse scope is one secret for one service's tasks on one node. A worker requests the value for
    one task at a time, because only the response says whether other tasks may reuse it.
    """

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        dispatch: DispatchLoop,
        directories: PluginDirectories | None = None,
    ) -> None:
        self._store = store
        self._clock = clock
        self._dispatch = dispatch
        self._values = dispatch.driver_values
        self._directories = directories or PluginDirectories()
        self._clients: dict[str, PluginClient] = {}
        # One event per worker, set to interrupt its backoff when its tasks change.
        self._worker_wakeups: dict[ReuseScope, asyncio.Event] = {}
        self._group: asyncio.TaskGroup | None = None

    async def run(self) -> None:
        """Fetch values until cancelled."""
        async with asyncio.TaskGroup() as self._group:
            await run_controller(self, self._store, self._clock, WatchFilter(TASKS))

    def resync(self, view: View) -> None:
        """Track the tasks that use driver-backed secrets, and forget deleted tasks."""
        secrets = (secret for secret in view.secrets.scan() if is_plugin_secret(secret.spec))
        task_ids = (task.id for secret in secrets for task in view.tasks.by(content=secret.id))
        for task_id in {*self._values.task_ids, *task_ids}:
            self._track(task_id, view)
        for scope in self._values.scopes:  # the values outlive a failure of this loop
            self._wake_worker(scope)

    def on_event(self, event: StoreEvent) -> None:
        """Track a changed task."""
        self._track(event.object.id, self._store.view())

    async def reconcile(self) -> float:
        """Do nothing: the workers run as background tasks."""
        return NEVER

    def _track(self, task_id: str, view: View) -> None:
        for scope in self._values.track(task_id, view):
            self._dispatch.resend(scope.node_id, task_id)  # a cached value may now apply
            self._wake_worker(scope)

    def _wake_worker(self, scope: ReuseScope) -> None:
        assert self._group is not None
        if scope in self._worker_wakeups:
            self._worker_wakeups[scope].set()
        elif self._values.list_waiting(scope):
            self._worker_wakeups[scope] = asyncio.Event()
            self._group.create_task(self._run_worker(scope), name=f"driver:{scope.secret_id}")

    async def _run_worker(self, scope: ReuseScope) -> None:
        """Call the driver until no task in the scope is waiting for a value."""
        changed, failures, last_reason = self._worker_wakeups[scope], 0, ""
        try:
            while waiting_ids := self._values.list_waiting(scope):
                changed.clear()
                reason = await self._deliver_value(scope, waiting_ids[0])
                if reason and not is_same_error(reason, last_reason):
                    log.warning("secret.driver_failed", **scope._asdict(), reason=reason)
                failures, last_reason = failures + 1 if reason else 0, reason
                if reason:
                    self._values.postpone(scope, waiting_ids[0])
                    delay_s = _BACKOFF.delay_s(failures, random.random())  # noqa: S311 - jitter
                    await wait_first(self._clock.sleep(delay_s), changed.wait())
        finally:
            del self._worker_wakeups[scope]

    async def _deliver_value(self, scope: ReuseScope, task_id: str) -> str:
        """Fetch and deliver a task's value. Returns an error message, or "" on success."""
        view = self._store.view()
        secret, task = view.secrets.get(scope.secret_id), view.tasks.get(task_id)
        if secret is None or task is None:
            self._track(task_id, view)
            return ""
        try:
            response = await self._fetch(secret, task)
        except PluginError as error:
            await self._report_error(scope, secret, error.message)
            return error.message
        # Clear the error before resending the task: the node would adopt the stale status.
        await self._report_error(scope, secret, "")
        is_reusable = not response.DoNotReuse
        for served_id in self._values.put(scope, task_id, response.Value, is_reusable=is_reusable):
            self._dispatch.resend(scope.node_id, served_id)
        return ""

    async def _fetch(self, secret: Secret, task: Task) -> DriverResponse:
        assert secret.spec.Driver is not None
        name = secret.spec.Driver.Name
        if name not in self._clients:
            self._clients[name] = PluginClient(name, CAPABILITY, self._directories)
        request = build_request(secret, task)
        response = await self._clients[name].call(GET_SECRET, request, _decode_response)
        if not 0 < len(response.Value) < SECRET_LIMIT_BYTES:
            raise PluginError(
                f"the value must be larger than 0 and less than {SECRET_LIMIT_BYTES} bytes"
            )
        return response

    async def _report_error(self, scope: ReuseScope, secret: Secret, reason: str) -> None:
        """Show an error in the status of a scope's waiting tasks, or clear it."""
        tasks = map(self._store.view().tasks.get, self._values.list_waiting(scope))
        changes = [
            partial(_store_error, task.id, secret, reason)
            for task in tasks
            if task is not None and with_driver_error(task, secret, reason) is not task
        ]
        try:
            if changes:
                await self._store.batch(changes)
        except SkepError as error:
            log.warning("secret.driver_error_not_stored", secret_id=secret.id, reason=error.message)


def _store_error(task_id: str, secret: Secret, reason: str, tx: Transaction) -> None:
    task = tx.tasks.get(task_id)
    if task is not None and (updated := with_driver_error(task, secret, reason)) is not task:
        tx.tasks.update(updated)
