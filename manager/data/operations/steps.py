"""Send a step of a volume operation to a node, through its tunnel."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import closing, suppress
from http import HTTPStatus
from typing import Final, TypeVar

import msgspec

from manager.state.objects.node import Node
from manager.state.queries.node_release import has_engine_0_4
from manager.state.queries.node_status import is_unreachable, is_up
from manager.tunnel.tunnels import OpenStream
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import StreamBroken, TunnelStream
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.errors import Conflict, SkepError, Unavailable
from skep.api.types.data.volume_operations import select_last_lines
from skep.api.types.data.volume_steps import (
    STEP_PATH,
    STEP_VERSION_PARAMETER,
    StepEvent,
    VolumeStep,
)
from skep.process.printable import sanitize_line

T = TypeVar("T")

_SILENCE_TIMEOUT_S: Final = 20.0
_MAX_EVENT_BYTES: Final = 32 << 20
_MAX_ERROR_LENGTH: Final = 2000


class StepFailed(Conflict):
    """A node has refused or failed a step, and would do so again. `output` is the event's."""

    def __init__(self, message: str, output: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.output = select_last_lines(output)


class StepLacksSpace(StepFailed):
    """A node has no room for a step's data. Nodes before 0.5.0 report a plain failure."""


def check_node_release(node: Node) -> None:
    """Refuse a node that cannot take steps. Errors: StepFailed."""
    if not has_engine_0_4(node):
        raise StepFailed(f"{node.display_name} runs a release before 0.4.0: upgrade it")


async def run_step(
    open_stream: OpenStream,
    node: Node,
    step: VolumeStep,
    result_type: type[T],
    on_progress: Callable[[StepEvent], None] = lambda _: None,
    version: int = 0,
) -> T:
    """Run a step on a node, and return its result. Cancelling the call ends the step.

    version:  of the state that calls for the step, so that a node can reject it if it is late.
    Errors:   StepFailed; Unavailable if a retry may succeed, or if the outcome is unknown.
    """
    name = node.display_name
    if not is_up(node) or is_unreachable(node):
        raise Unavailable(f"{name} {'does not answer' if is_up(node) else 'is down'}")
    check_node_release(node)
    try:
        with closing(await open_stream(node.id, _build_head(step, version))) as stream:
            event = await _read_last_event(stream, on_progress)
        if not event.Error:
            return msgspec.json.decode(event.Result, type=result_type)
    except SkepError as error:
        raise Unavailable(f"cannot reach {name}: {error.message}") from error
    except (StreamBroken, TimeoutError) as error:
        raise Unavailable(f"the connection to {name} was lost") from error
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise StepFailed(f"the response of {name} is malformed") from error
    message = f"{name}: {sanitize_line(event.Error[:_MAX_ERROR_LENGTH])}"
    if event.LacksSpace:
        raise StepLacksSpace(message)
    raise Unavailable(message) if event.IsRetryable else StepFailed(message, event.Output)


def _build_head(step: VolumeStep, version: int) -> RequestHead:
    principal, body = encode_principal(SYSTEM), msgspec.json.encode(step)
    query = f"{STEP_VERSION_PARAMETER}={version}".encode()
    return RequestHead(method="POST", path=STEP_PATH, query=query, principal=principal, body=body)


async def _read_last_event(
    stream: TunnelStream, on_progress: Callable[[StepEvent], None]
) -> StepEvent:
    async with asyncio.timeout(_SILENCE_TIMEOUT_S):
        status = (await stream.read_response()).status
    async for line in _iter_lines(stream):
        if status != HTTPStatus.OK:
            return _to_refusal(status, line)
        event = msgspec.json.decode(line, type=StepEvent)
        if event.Error or len(event.Result):
            return event
        on_progress(event)
    raise StreamBroken


def _to_refusal(status: int, body: bytes) -> StepEvent:
    message = f"it reported the status {status}"
    with suppress(msgspec.MsgspecError, KeyError):
        message = msgspec.json.decode(body, type=dict[str, str])["message"]
    return StepEvent(Error=message, IsRetryable=status == HTTPStatus.SERVICE_UNAVAILABLE)


async def _iter_lines(stream: TunnelStream) -> AsyncIterator[bytes]:
    rest = b""
    while True:
        async with asyncio.timeout(_SILENCE_TIMEOUT_S):
            chunk = await stream.read()
        *lines, rest = (rest + (chunk or b"\n")).split(b"\n")
        if len(rest) > _MAX_EVENT_BYTES:
            raise msgspec.DecodeError("the event is too large")
        for line in filter(None, lines):
            yield line
        if not chunk:
            return
