"""The groups of other users' processes on a real socket."""

from __future__ import annotations

import asyncio
import grp
import json
import os
import shutil
import tempfile
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from fastapi import Request

from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from skep.api.http.bodies import JsonResponse
from skep.api.http.hijack import get_connection
from skep.api.http.principals import get_principal
from skep.api.http.routing import Router
from tests.api.served import Client, serve

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("curl") is None, reason="needs root and curl"
)
UNKNOWN_ID = 54321


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    app = Api(ALLOW_ALL)
    router = Router()

    @router.get("/version")
    async def describe(request: Request) -> JsonResponse:
        return JsonResponse([get_principal(request.scope), list(request.headers)])

    app.include_router(router)

    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o711)
        async with serve(app, Path(directory, "api.sock")) as client:
            client.path.chmod(0o666)
            yield client


async def ask_as_user(client: Client, groups: list[int], *flags: str) -> Any:
    process = await asyncio.create_subprocess_exec(
        "setpriv", f"--reuid={UNKNOWN_ID}", f"--regid={UNKNOWN_ID}",
        f"--groups={','.join(map(str, groups))}",
        "curl", "-qs", "--noproxy", "*", "--unix-socket", client.path, *flags, "http://x/version",
        stdout=asyncio.subprocess.PIPE,
    )  # fmt: skip
    return json.loads((await process.communicate())[0])


async def test_groups_come_from_the_process_and_a_token_has_no_effect(client: Client) -> None:
    principal, headers = await ask_as_user(client, [0, 54322], "-HAuthorization: Bearer skep_1")

    assert (principal["kind"], principal["uid"]) == ("unix-user", UNKNOWN_ID)
    assert principal["groups"] == ["54321", "root", "54322"]
    assert "authorization" not in headers


async def test_user_database_serves_a_process_with_very_many_groups(client: Client) -> None:
    principal, _ = await ask_as_user(client, list(range(60000, 60300)))

    assert principal["groups"] == ["54321"]


async def test_slow_user_database_delays_no_other_client(client: Client, monkeypatch) -> None:
    is_asked, may_answer = threading.Event(), threading.Event()

    def get_group(gid: int) -> tuple[str]:
        is_asked.set()
        may_answer.wait(60)
        return (f"g{gid}",)

    monkeypatch.setattr(grp, "getgrgid", get_group)
    waiting = asyncio.create_task(ask_as_user(client, [7]))
    assert await asyncio.to_thread(is_asked.wait, 60)

    reply = await client.request("GET", "/version")
    was_waiting = not waiting.done()
    may_answer.set()

    assert (reply.json()[0]["uid"], was_waiting) == (0, True)
    assert (await waiting)[0]["groups"] == ["g54321", "g7"]


async def test_peer_is_known_after_it_has_disconnected(tmp_path: Path) -> None:
    """A request can outlast its connection in the queue of an overloaded manager."""
    app, router = Api(ALLOW_ALL), Router()
    uid: asyncio.Future[object] = asyncio.get_running_loop().create_future()

    @router.get("/version")
    async def identify_late(request: Request) -> JsonResponse:
        await get_connection(request.scope).disconnected.wait()
        await asyncio.sleep(0)
        uid.set_result(get_principal(request.scope).uid)
        return JsonResponse({})

    app.include_router(router)
    async with serve(app, tmp_path / "api.sock") as client, asyncio.timeout(5):
        _, writer = await asyncio.open_unix_connection(client.path)
        writer.write(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
        writer.close()

        assert await uid == 0
