"""Read the end of the output of an operation's one-off task."""

from __future__ import annotations

import asyncio
from contextlib import closing, suppress
from http import HTTPStatus
from typing import Final

from manager.data.operations.core.output import OutputTail
from manager.data.operations.driver import OperationRun
from manager.dispatcher.core.member_names import get_container_id
from manager.state.objects.task import Task
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.errors import SkepError
from skep.process.stack_traces import SEARCHED_LINES

_TIMEOUT_S: Final = 10.0
_QUERY: Final = f"stdout=1&stderr=1&tail={SEARCHED_LINES}".encode()


async def read_last_lines(run: OperationRun, task: Task | None) -> list[str]:
    """Return the last lines of a task without a TTY; none if its node does not have them."""
    if task is None or not (container_id := get_container_id(task)):
        return []
    head = RequestHead(
        method="GET",
        path=f"/containers/{container_id}/logs",
        query=_QUERY,
        principal=encode_principal(SYSTEM),
    )
    tail = OutputTail()
    with suppress(SkepError, TimeoutError):
        async with asyncio.timeout(_TIMEOUT_S):
            with closing(await run.open_stream(task.node_id, head)) as stream:
                if (await stream.read_response()).status == HTTPStatus.OK:
                    while chunk := await stream.read():
                        tail.feed(chunk)
    return tail.list_lines()
