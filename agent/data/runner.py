"""Run the leader's steps, one at a time for each operation, and stream their events."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass, field
from typing import Final

import msgspec
import structlog

from agent.data.commands import get_output
from agent.data.env import DataEnv, StepProgress
from agent.data.handlers import StepHandler
from skep.api.errors import NoSpaceLeft, SkepError, Unavailable
from skep.api.types.data.volume_steps import STEP_PROGRESS_INTERVAL_S, StepEvent, VolumeStep
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

_MAX_REMEMBERED_OPERATIONS: Final = 1000
_OUTDATED: Final = StepEvent(Error="a newer step has replaced this one", IsRetryable=True)


@dataclass(slots=True)
class _Operation:
    """The newest state from which a leader has sent a step, and the steps that have not ended."""

    version: int = 0
    tasks: list[asyncio.Task[StepEvent]] = field(default_factory=list)


class StepRunner:
    """Runs steps. A step ends its operation's earlier step, unless its state is older."""

    def __init__(self, env: DataEnv, handlers: Mapping[type, StepHandler]) -> None:
        self._env = env
        self._handlers = {**handlers}
        self._operations: dict[str, _Operation] = {}

    def add_handler(self, step_type: type, handler: StepHandler) -> None:
        """Take the steps of another feature too."""
        self._handlers[step_type] = handler

    async def run(self, step: VolumeStep, version: int = 0) -> AsyncGenerator[StepEvent, None]:
        """Yield a step's progress, and then its result or its error. Closing this ends the step."""
        operation = self._get_operation(getattr(step, "OperationID", ""))
        if version < operation.version:
            yield _OUTDATED
            return
        operation.version = version
        progress = StepProgress()
        task = asyncio.create_task(self._take(step, progress, [*operation.tasks]), name="data.step")
        operation.tasks.append(task)
        task.add_done_callback(operation.tasks.remove)
        try:
            while not (await asyncio.wait([task], timeout=STEP_PROGRESS_INTERVAL_S / 2))[0]:
                yield StepEvent(DoneBytes=progress.done_bytes, TotalBytes=progress.total_bytes)
            yield _OUTDATED if task.cancelled() else task.result()
        finally:
            await _end_steps([task])

    def _get_operation(self, operation_id: str) -> _Operation:
        if not operation_id:
            return _Operation()
        if len(self._operations) > _MAX_REMEMBERED_OPERATIONS:
            idle_ids = [key for key, operation in self._operations.items() if not operation.tasks]
            for key in idle_ids[: _MAX_REMEMBERED_OPERATIONS // 2]:
                del self._operations[key]
        return self._operations.setdefault(operation_id, _Operation())

    async def _take(
        self, step: VolumeStep, progress: StepProgress, earlier: list[asyncio.Task[StepEvent]]
    ) -> StepEvent:
        await _end_steps(earlier)
        step_name = type(step).__name__
        try:
            result = await self._handlers[type(step)](self._env, step, progress)
        except (SkepError, OSError) as error:
            message = _describe_error(error)
            log.info("volumes.step_failed", step=step_name, error=message)
            return StepEvent(
                Error=message,
                IsRetryable=isinstance(error, Unavailable),
                LacksSpace=_lacks_space(error),
                Output=get_output(error),
            )
        except Exception as error:
            log.exception("volumes.step_crashed", step=step_name)
            return StepEvent(Error=f"{type(error).__name__} in {step_name}: see the daemon's log")
        return StepEvent(
            DoneBytes=progress.done_bytes,
            TotalBytes=progress.total_bytes,
            Result=msgspec.Raw(msgspec.json.encode(result)),
        )


async def _end_steps(tasks: list[asyncio.Task[StepEvent]]) -> None:
    """Cancel steps and wait for them. A second cancellation would interrupt a step's clean-up."""
    for task in tasks:
        if not task.cancelling():
            task.cancel()
    await run_to_completion(asyncio.gather(*tasks, return_exceptions=True))


def _lacks_space(error: SkepError | OSError) -> bool:
    if isinstance(error, OSError):
        return error.errno in (errno.ENOSPC, errno.EDQUOT)
    return isinstance(error, NoSpaceLeft)


def _describe_error(error: SkepError | OSError) -> str:
    if isinstance(error, SkepError):
        return error.message
    if _lacks_space(error):
        return NoSpaceLeft("write a volume").message
    return str(error) or type(error).__name__
