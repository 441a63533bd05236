"""Wait for a container's exit or removal."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from api.errors import InvalidArgument
from api.types.containers import ContainerWaitExitError, ContainerWaitResponse
from engine.containers.env import ContainersEnv

# Longest delay of an exit code for attached clients, as in Docker.
_READERS_TIMEOUT_S = 2.0
_CONDITIONS = frozenset({"", "not-running", "next-exit", "removed"})


def wait(
    env: ContainersEnv, ref: str, condition: str = ""
) -> Callable[[], Awaitable[ContainerWaitResponse]]:
    """Start to wait; return a function that gives the answer once the condition is met.

    So a client that has read the answer's header misses no exit. Attached clients get the last
    output before the exit code, since a client with the exit code expects to have all output, even
    if the daemon is killed in between.
    Conditions: not-running (the default; also met if the container does not run), next-exit,
                removed. A container that AutoRemove has just removed meets all of them.
    Errors:  NoSuchContainer, InvalidArgument.
    """
    if condition not in _CONDITIONS:
        raise InvalidArgument(f'invalid condition: "{condition}"')
    if env.store.find(ref) is None and (recent := env.live.recent_exits.find(ref)):
        return partial(_report, recent.record.state.exit_code)
    record = env.store.resolve(ref)
    live = env.live.of(record.id)
    future: asyncio.Future[int]
    if condition == "removed":
        future = live.removed.subscribe()
    elif condition == "next-exit" or record.state.is_running:
        future = live.exited.subscribe()
    else:
        future = asyncio.get_running_loop().create_future()
        future.set_result(record.state.exit_code)

    async def answer() -> ContainerWaitResponse:
        try:
            code = await future
        finally:
            future.cancel()
        if live.readers:
            await asyncio.wait(set(live.readers), timeout=_READERS_TIMEOUT_S)
        found = env.store.find(record.id)
        if found is not None and found.state.error and condition != "removed":
            return ContainerWaitResponse(code, ContainerWaitExitError(found.state.error))
        return ContainerWaitResponse(code)

    return answer


async def _report(exit_code: int) -> ContainerWaitResponse:
    return ContainerWaitResponse(exit_code)
