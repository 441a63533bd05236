"""Tunnels to nodes whose containers all have the same log and health checks."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable

import msgspec

from protos.skep.v1.tunnel_pb2 import RequestHead, ResponseHead
from skep.api.frames import Stream, pack_frame
from skep.api.types.data.volume_steps import STEP_PATH, StepEvent, VolumeStep


class FakeStream:
    """A response that arrives in small chunks."""

    def __init__(self, status: int, body: bytes) -> None:
        self._status, self._body = status, body

    async def read_response(self) -> ResponseHead:
        return ResponseHead(status=self._status)

    async def read(self) -> bytes:
        chunk, self._body = self._body[:4096], self._body[4096:]
        return chunk

    def close(self) -> None:
        self._body = b""


class FakeTunnels:
    """Stands for `Tunnels`. failed_check: the output of a failed health check."""

    def __init__(self) -> None:
        self.log = b""
        self.kept_lines: list[str] | None = None
        self.failed_check = ""
        self.status = 200
        self.is_silent = False
        self.take_step: Callable[[str, VolumeStep], Awaitable[StepEvent]] | None = None

    async def open(self, node_id: str, request: RequestHead) -> FakeStream:
        if self.is_silent:
            await asyncio.Event().wait()
        if request.path == STEP_PATH and self.take_step is not None:
            step = msgspec.json.decode(request.body, type=VolumeStep)
            return FakeStream(200, msgspec.json.encode(await self.take_step(node_id, step)))
        if request.path.endswith("/last-lines"):
            return FakeStream(200, json.dumps({"Lines": self.kept_lines}).encode())
        if request.path.endswith("/logs"):
            lines = self.log.splitlines(keepends=True)
            return FakeStream(self.status, b"".join(pack_frame(Stream.STDERR, x) for x in lines))
        check = {"Start": "", "End": "", "ExitCode": 1, "Output": self.failed_check}
        state = {"Health": {"Log": [check]}} if self.failed_check else {}
        return FakeStream(self.status, json.dumps({"State": state}).encode())
