"""An HTTP file server and git servers on the loopback interface, as remote build sources."""

from __future__ import annotations

import asyncio
import base64
import os
import socket
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from aiohttp import web
from aiohttp.test_utils import TestServer

from tests.integration.node.builder.fileops_harness import write_files
from tests.support.ports import free_port

CONTENT = os.urandom(300_000)
LAST_MODIFIED = "Wed, 21 Oct 2015 07:28:00 GMT"


class FileServer:
    """An HTTP server with one file, which counts the full downloads."""

    def __init__(self) -> None:
        self.content = CONTENT
        self.etag = '"1"'
        self.sent = 0
        self.redirects: dict[str, str] = {}
        self.requests: list[tuple[str, str]] = []  # target and Authorization header
        self.server: TestServer | None = None

    async def handle(self, request: web.Request) -> web.StreamResponse:
        self.requests.append((request.raw_path, request.headers.get("Authorization", "")))
        if request.path in self.redirects:
            return web.Response(status=302, headers={"Location": self.redirects[request.path]})
        match request.path:
            case "/moved/file":
                raise web.HTTPFound("/file.tar")
            case "/missing":
                raise web.HTTPNotFound
            case "/broken":
                raise web.HTTPBadGateway
            case "/short":
                response = web.StreamResponse(headers={"Content-Length": "1000"})
                await response.prepare(request)
                await response.write(b"short")
                assert request.transport is not None
                request.transport.close()
                return response
        headers = {"ETag": self.etag, "Last-Modified": LAST_MODIFIED}
        if request.headers.get("If-None-Match") == self.etag:
            return web.Response(status=304, headers=headers)
        self.sent += 1
        return web.Response(body=self.content, headers=headers)

    def url(self, path: str) -> str:
        """Return the URL of a path."""
        assert self.server is not None
        return str(self.server.make_url(path))


@asynccontextmanager
async def serve_file() -> AsyncIterator[FileServer]:
    """Run a `FileServer` for the duration of the block."""
    site = FileServer()
    app = web.Application()
    app.router.add_get("/{path:.*}", site.handle)
    site.server = TestServer(app, host="127.0.0.1")
    await site.server.start_server()
    try:
        yield site
    finally:
        await site.server.close()


class GitServer:
    """Repositories below a directory, served by git's own daemon."""

    def __init__(self, root: Path, port: int) -> None:
        self.root = root
        self.url = f"git://127.0.0.1:{port}"

    def git(self, name: str, *arguments: str) -> str:
        """Run git in a repository."""
        identity = [
            "-c",
            "user.name=a",
            "-c",
            "user.email=a@b.test",
            "-c",
            "protocol.file.allow=always",
        ]
        command = ["git", "-C", str(self.root / name), *identity, *arguments]
        return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self, name: str, files: dict[str, str | None]) -> str:
        """Commit files to a repository, creating it if needed, and return the commit id."""
        write_files(self.root / name, files)
        self.git(name, "init", "-q", "-b", "main")
        self.git(name, "add", "-A")
        self.git(name, "commit", "-q", "-m", "some")
        return self.git(name, "rev-parse", "HEAD")


@asynccontextmanager
async def serve_git_http(root: Path, credentials: str) -> AsyncIterator[str]:
    """Serve repositories over HTTP to the user `name:password`; yield the host and port."""
    expected = f"Basic {base64.b64encode(credentials.encode()).decode()}"

    async def handle(request: web.Request) -> web.Response:
        if request.headers.get("Authorization") != expected:
            return web.Response(status=401, headers={"WWW-Authenticate": 'Basic realm="git"'})
        variables = {
            "PATH": os.environ["PATH"], "GIT_PROJECT_ROOT": str(root), "GIT_HTTP_EXPORT_ALL": "1",
            "PATH_INFO": request.path, "QUERY_STRING": request.query_string,
            "REQUEST_METHOD": request.method, "CONTENT_TYPE": request.content_type,
        }  # fmt: skip
        result = await asyncio.to_thread(
            subprocess.run, ["git", "http-backend"], input=await request.read(), env=variables,
            capture_output=True,
        )  # fmt: skip
        head, _, body = result.stdout.partition(b"\r\n\r\n")
        headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
        return web.Response(
            status=int(headers.pop("Status", "200")[:3]), headers=headers, body=body
        )

    app = web.Application()
    app.router.add_route("*", "/{path:.*}", handle)
    async with TestServer(app, host="127.0.0.1") as server:
        yield f"127.0.0.1:{server.port}"


@contextmanager
def run_git_daemon(root: Path) -> Iterator[int]:
    """Run `git daemon` on a free port for the duration of the block."""
    port = free_port()
    command = [
        "git", "daemon", f"--base-path={root}", "--export-all", "--reuseaddr", "--listen=127.0.0.1",
        f"--port={port}",
    ]  # fmt: skip
    with subprocess.Popen(command, stderr=subprocess.DEVNULL, process_group=0) as daemon:
        try:
            while True:
                try:
                    socket.create_connection(("127.0.0.1", port), timeout=5).close()
                    break
                except ConnectionRefusedError:
                    assert daemon.poll() is None
            yield port
        finally:
            os.killpg(daemon.pid, 15)
