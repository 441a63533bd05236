"""A sample application with one route of each kind that the HTTP server supports."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Annotated

import msgspec
from starlette.requests import Request

from skep.api.access.control import ALLOW_ALL
from skep.api.errors import NoSuchContainer, NotModified
from skep.api.http.app import Api
from skep.api.http.bodies import EmptyResponse, JsonResponse, StreamResponse, body
from skep.api.http.hijack import Duplex, UpgradeResponse
from skep.api.http.query import Query
from skep.api.http.request_body import RequestBody
from skep.api.http.routing import Router
from skep.api.versions import get_api_version

RAW = "application/vnd.docker.raw-stream"
UNREAD_INPUT_RESPONSE = bytes(range(256)) * 1200


class Limits(msgspec.Struct, frozen=True):
    """A nested part of a request body."""

    Memory: int = 0


class SampleRequest(msgspec.Struct, frozen=True):
    """A request body."""

    Names: list[str] = []
    Limits: Limits = Limits()


class Sample:
    """The application, with events and counters that its routes set."""

    def __init__(self) -> None:
        self.app = Api(ALLOW_ALL)
        self._router = Router()
        self.closed = asyncio.Event()
        self.disconnected = asyncio.Event()
        self.resume = asyncio.Event()
        self.received = 0
        self._add_plain()
        self._add_streams()
        self._add_hijacks()
        self.app.include_router(self._router)

    def _add_plain(self) -> None:
        @self._router.get("/version")
        async def version(request: Request) -> JsonResponse:
            return JsonResponse(get_api_version(request))

        @self._router.get("/images/{name:path}/json")
        async def image(name: str, query: Query) -> JsonResponse:
            return JsonResponse([name, query.boolean("size"), query.integer("n")])

        @self._router.post("/required-body")
        async def required_body(
            payload: Annotated[SampleRequest, body(SampleRequest)],
        ) -> JsonResponse:
            return JsonResponse(payload, status=201)

        @self._router.post("/optional-body")
        async def optional_body(
            payload: Annotated[SampleRequest, body(SampleRequest, optional=True)],
        ) -> JsonResponse:
            return JsonResponse(payload)

        @self._router.post("/empty")
        @self._router.delete("/empty")
        async def delete() -> EmptyResponse:
            return EmptyResponse()

        @self._router.get("/fails/{how}")
        async def fails(how: str) -> JsonResponse:
            match how:
                case "known":
                    raise NoSuchContainer("x")
                case "unmodified":
                    raise NotModified("")
                case _:
                    raise ZeroDivisionError("broken")

    def _add_streams(self) -> None:
        @self._router.get("/endless")
        async def endless() -> StreamResponse:
            return StreamResponse(self._endless())

        @self._router.get("/broken")
        async def broken() -> StreamResponse:
            return StreamResponse(self._broken())

        @self._router.post("/upload")
        async def upload(request: Request) -> JsonResponse:
            async for chunk in request.stream():
                self.received += len(chunk)
                if not self.resume.is_set():
                    await self.resume.wait()
            return JsonResponse(self.received)

        @self._router.post("/detach")
        async def detach(request: Request) -> JsonResponse:
            rest = await RequestBody(request).detach()
            return JsonResponse(rest and rest.remaining_bytes)

    async def _endless(self) -> AsyncIterator[bytes]:
        try:
            yield b"first\n"
            await asyncio.Event().wait()
        finally:
            self.closed.set()

    async def _broken(self) -> AsyncIterator[bytes]:
        yield b"first\n"
        raise ZeroDivisionError

    def _add_hijacks(self) -> None:
        @self._router.post("/echo")
        async def echo(
            payload: Annotated[SampleRequest, body(SampleRequest, optional=True)],
        ) -> UpgradeResponse:
            async def serve(client: Duplex) -> None:
                for name in payload.Names:
                    await client.write(name.encode())
                while data := await client.read(1 << 18):
                    await client.write(data)
                await client.write(b"end")

            return UpgradeResponse(serve, RAW)

        @self._router.post("/ignore-input")
        async def ignore_input() -> UpgradeResponse:
            async def serve(client: Duplex) -> None:
                await client.write(UNREAD_INPUT_RESPONSE)

            return UpgradeResponse(serve, RAW)

        @self._router.post("/idle")
        async def idle() -> UpgradeResponse:
            async def serve(client: Duplex) -> None:
                await client.closed()
                self.disconnected.set()

            return UpgradeResponse(serve, RAW)
