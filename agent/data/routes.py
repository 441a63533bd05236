"""The route by which the leader sends the steps of moves, backups and restores."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import msgspec
from starlette.requests import Request

from agent.data.runner import StepRunner
from skep.api.access.principal import PrincipalKind
from skep.api.errors import Forbidden, InvalidArgument
from skep.api.http.bodies import StreamResponse, read_body
from skep.api.http.openapi import describe
from skep.api.http.principals import TUNNELLED_KEY, get_principal
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.types.data.volume_steps import (
    STEP_PATH,
    STEP_VERSION_PARAMETER,
    StepEvent,
    VolumeStep,
)

router = Router()


@router.post(STEP_PATH, openapi_extra=describe(bytes))
async def post_volume_step(request: Request, query: Query) -> StreamResponse:
    """Take a step of a move, a backup or a restore; only the leader may call this."""
    is_tunnelled = request.scope["state"].get(TUNNELLED_KEY)
    if not is_tunnelled or get_principal(request.scope).kind is not PrincipalKind.SYSTEM:
        raise Forbidden("only the swarm's leader may send this request: use `skep volume`")
    try:
        # Not by `body()`, which would pass the step's credentials to the audit log.
        step: VolumeStep = msgspec.json.decode(await read_body(request), type=VolumeStep)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"this node cannot read the step: {error}") from None
    runner: StepRunner = request.app.state.step_runner
    return StreamResponse(_encode(runner.run(step, query.integer(STEP_VERSION_PARAMETER, 0))))


async def _encode(events: AsyncGenerator[StepEvent, None]) -> AsyncIterator[bytes]:
    async with aclosing(events):
        async for event in events:
            yield msgspec.json.encode(event) + b"\n"
