"""Keep the local manager running: start it, restart it after a failure, stop it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace

import msgspec
import structlog
from msgspec import Struct

from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.ports.manager import (
    ManagerArguments,
    ManagerExit,
    ManagerFailed,
    ManagerLauncher,
    ManagerProcess,
    ManagerReady,
)
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock
from skep.process.manager_exit import EXIT_CODE_REMOVED

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(initial_s=0.1, max_s=10.0)
# The back-off starts over after a manager has run for this long.
_BACKOFF_RESET_S = 10.0
_REMOVED_MESSAGE = "this node's manager was removed from the cluster"


class SupervisorStatus(Struct, frozen=True):
    """The manager's phase. `error` is its last exit reason, until a restart succeeds.

    has_unusable_state:  its state is damaged, or the cluster has removed it, so no restart helps.
    """

    phase: ManagerPhase = ManagerPhase.ABSENT
    error: str = ""
    has_unusable_state: bool = False


class _ManagerRemoved(Exception):
    """The manager exited because the cluster removed it."""


class Supervisor:
    """Runs one manager at a time.

    on_change:   is called when the status changes.
    on_removed:  is called when the manager has exited because the cluster removed it.
    """

    def __init__(
        self,
        launcher: ManagerLauncher,
        clock: Clock,
        random: RandomSource,
        on_change: Callable[[], None],
        on_removed: Callable[[], None],
    ) -> None:
        self._launcher = launcher
        self._clock = clock
        self._random = random
        self._on_change = on_change
        self._on_removed = on_removed
        self.status = SupervisorStatus()

    async def run(
        self, arguments: ManagerArguments, first_ready: asyncio.Future[ManagerReady] | None = None
    ) -> None:
        """Keep a manager running until cancelled, and then wait until it exits.

        `first_ready` receives the result of the first startup, which is not retried if it fails.
        The arguments that create or join a cluster are dropped after the first successful startup.
        A manager that was removed from the cluster is not restarted: the status reports the removal
        until the caller cancels this call, on a demotion or a leave.
        """
        try:
            await self._run(arguments, first_ready)
        except _ManagerRemoved:
            self._set_status(SupervisorStatus(error=_REMOVED_MESSAGE, has_unusable_state=True))
            log.error("manager.removed")  # noqa: TRY400 - a traceback would add nothing
            self._on_removed()
            await asyncio.Event().wait()
        finally:
            self._set_status(SupervisorStatus())

    async def _run(
        self, arguments: ManagerArguments, first_ready: asyncio.Future[ManagerReady] | None
    ) -> None:
        failures = 0
        while True:
            self._set_phase(ManagerPhase.STARTING)
            started_s = self._clock.now_s()
            was_ready, failure = await self._run_once(arguments, first_ready)
            if first_ready is not None and first_ready.done() and first_ready.exception():
                return
            if was_ready:
                # A locked manager reports ready before it has joined.
                join = arguments.join if self.status.phase is ManagerPhase.LOCKED else ()
                arguments = replace(arguments, init=b"", join=join, force_new_cluster=False)
                if self._clock.now_s() - started_s > _BACKOFF_RESET_S:
                    failures = 0
            failures += 1
            wait_s = _BACKOFF.delay_s(failures, self._random())
            log.warning("manager.ended", error=failure.error, again_in_s=round(wait_s, 1))
            self._set_status(failure)
            await self._clock.sleep(wait_s)

    def on_unlocked(self) -> None:
        """Record that a locked manager received its key."""
        if self.status.phase is ManagerPhase.LOCKED:
            self._set_status(SupervisorStatus(ManagerPhase.SERVING))

    async def _run_once(
        self, arguments: ManagerArguments, first_ready: asyncio.Future[ManagerReady] | None
    ) -> tuple[bool, SupervisorStatus]:
        """Run one manager until it exits; return whether it became ready, and the next status."""
        child: ManagerProcess | None = None
        try:
            child = await self._launcher.launch(arguments)
            ready = await child.wait_ready()
            log.info("manager.ready", node_id=ready.node_id, locked=ready.locked)
            if ready.locked:  # It has not read its state yet, so keep the last error.
                self._set_phase(ManagerPhase.LOCKED)
            else:
                self._set_status(SupervisorStatus(ManagerPhase.SERVING))
            if first_ready is not None and not first_ready.done():
                first_ready.set_result(ready)
            if ready.locked:
                await self._follow_auto_unlock(child)
            return True, _describe_exit(await child.wait_exit())
        except ManagerFailed as error:
            if first_ready is not None and not first_ready.done():
                first_ready.set_exception(error)
            return False, SupervisorStatus(ManagerPhase.STARTING, error.message, error.is_damaged)
        finally:
            if child is not None:
                await child.stop()

    async def _follow_auto_unlock(self, child: ManagerProcess) -> None:
        async for failure in child.follow_auto_unlock():
            if not failure:
                self.on_unlocked()
            elif self.status.phase is ManagerPhase.LOCKED:
                self._set_status(SupervisorStatus(ManagerPhase.LOCKED, failure))

    def _set_phase(self, phase: ManagerPhase) -> None:
        self._set_status(msgspec.structs.replace(self.status, phase=phase))

    def _set_status(self, status: SupervisorStatus) -> None:
        if status != self.status:
            self.status = status
            self._on_change()


def _describe_exit(manager_exit: ManagerExit) -> SupervisorStatus:
    """Return why the manager exited. Errors: _ManagerRemoved if it must not be restarted."""
    if manager_exit.code == EXIT_CODE_REMOVED:
        raise _ManagerRemoved
    cause = f": {manager_exit.reason}" if manager_exit.reason else f" with {manager_exit.code}"
    return SupervisorStatus(
        ManagerPhase.STARTING, f"the manager ended{cause}", manager_exit.is_damaged
    )
