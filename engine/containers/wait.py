"""Wait for a container's exit or removal, for `docker wait`."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from engine.containers.env import ContainersEnv
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerWaitExitError, ContainerWaitResponse

# How long the response waits for attached clients to read the last output, as in Docker.
_READERS_TIMEOUT_S = 2.0
_CONDITIONS = frozenset({"", "not-running", "next-exit", "removed"})


def wait(
    env: ContainersEnv, ref: str, condition: str = ""
) -> Callable[[], Awaitable[ContainerWaitResponse]]:
    """Subscribe to the condition, and return a function that awaits it and builds the response.

    Subscribing first ensures that a client cannot miss an exit after reading the response headers.
    Output is flushed to attached clients before the exit code is sent. Clients treat the output as
    complete once they have the exit code, even if the daemon is killed right afterwards.

    Conditions: not-running (the default; also met by a stopped container), next-exit, removed. A
                container that AutoRemove has just removed meets all of them.
    Errors:  NoSuchContainer, InvalidArgument.
    """
    if condition not in _CONDITIONS:
        raise InvalidArgument(f'invalid condition: "{condition}"')
    if env.store.find(ref) is None and (recent := env.tracker.recent_exits.find(ref)):
        return partial(_respond_with, recent.record.state.exit_code)
    record = env.store.resolve(ref)
    tracked = env.tracker.get_or_create(record.id)
    future: asyncio.Future[int]
    if condition == "removed":
        future = tracked.removed.subscribe()
    elif condition == "next-exit" or record.state.is_running:
        future = tracked.exited.subscribe()
    else:
        future = asyncio.get_running_loop().create_future()
        future.set_result(record.state.exit_code)

    async def respond() -> ContainerWaitResponse:
        try:
            exit_code = await future
        finally:
            future.cancel()
        if tracked.readers:
            await asyncio.wait(set(tracked.readers), timeout=_READERS_TIMEOUT_S)
        await env.networks.drivers.wait_for_release(record.id, tracked.teardown)
        current = env.store.find(record.id)
        if current is not None and current.state.error and condition != "removed":
            return ContainerWaitResponse(exit_code, ContainerWaitExitError(current.state.error))
        return ContainerWaitResponse(exit_code)

    return respond


async def _respond_with(exit_code: int) -> ContainerWaitResponse:
    return ContainerWaitResponse(exit_code)
