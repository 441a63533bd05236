"""A stand-in on loopback for the comments of pull request 12, with GitHub's and GitLab's routes."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl

from engine.networks.adapters.netns import enter_network
from tests.manual.workflows import COMMENT_TOKEN, PROJECT_ID

_ISSUES = "/repos/example/shop/issues"
_NOTES = f"/api/v4/projects/{PROJECT_ID}/merge_requests/12/notes"
_EDIT = re.compile(rf"(?:PATCH {_ISSUES}/comments|PUT {_NOTES})/(\d+)")
_BOT = {"id": 1, "login": "github-actions[bot]"}


class CommentApi(HTTPServer):
    """`variables` lead a job to this server."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.comments: list[dict] = []
        url = f"http://127.0.0.1:{self.server_port}"
        self.variables = {"GITHUB_API_URL": url, "CI_API_V4_URL": f"{url}/api/v4", "no_proxy": "*"}

    def add(self, body: str, user: dict = _BOT) -> dict:
        comment = {"id": len(self.comments) + 1, "body": body, "user": user, "author": user}
        self.comments.append(comment)
        return comment


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        is_known = self.headers["Authorization"] == f"Bearer {COMMENT_TOKEN}"
        status, document = self._route(body) if is_known else (401, {})
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    do_POST = do_PUT = do_PATCH = do_GET  # noqa: N815 - the library's names

    def _route(self, body: dict) -> tuple[int, object]:
        path, _, query = self.path.partition("?")
        if path == "/api/v4/user":
            return 200, _BOT
        if edit := _EDIT.fullmatch(f"{self.command} {path}"):
            comment = self.server.comments[int(edit[1]) - 1]
            comment["body"] = body["body"]
            return 200, comment
        if path not in (f"{_ISSUES}/12/comments", _NOTES):
            return 404, {}
        if self.command == "POST":
            return 201, self.server.add(body["body"])
        page, size = (int(dict(parse_qsl(query))[key]) for key in ("page", "per_page"))
        return 200, self.server.comments[(page - 1) * size : page * size]


@contextmanager
def serve_comments(netns: Path | None = None) -> Iterator[CommentApi]:
    """Yield a running server, optionally in a host's network namespace."""

    def create() -> CommentApi:
        if netns is not None:
            enter_network(netns)
        return CommentApi()

    with ThreadPoolExecutor(1) as pool, pool.submit(create).result() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server
        finally:
            server.shutdown()
