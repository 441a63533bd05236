"""Builds of a Dockerfile with twelve steps, by `POST /build`: all of them made, and all cached."""

from __future__ import annotations

import io
import itertools
import json
import tarfile

from bench.api import Connection
from bench.builds.steps import twelve_steps
from bench.cases import seconds
from bench.measure import Case
from bench.servers import Server


class BuildCases:
    """With a context of a hundred small files."""

    def __init__(self) -> None:
        self._numbers = itertools.count()

    def cases(self) -> list[Case]:
        """Return all of them."""
        return [
            Case("build, 12 steps", "ms", "lower", 0.5, self._made, 5),
            Case("build, 12 steps cached", "ms", "lower", 0.5, self._cached, 9),
        ]

    def _made(self, server: Server) -> float:
        return _build(server, f"{server.name} {next(self._numbers)}")

    def _cached(self, server: Server) -> float:
        return _build(server, "cached")


def _build(server: Server, word: str) -> float:
    """Build and tag an image whose commands hold a word; return how long it took."""
    context = _context(twelve_steps(word))
    api = Connection(server.socket)

    def work() -> bytes:
        headers = {"Content-Type": "application/x-tar"}
        api.request("POST", "/v1.41/build?t=built&rm=1", body=context, headers=headers)
        return api.getresponse().read()

    answers: list[bytes] = []
    took = 1000 * seconds(lambda: answers.append(work()))
    last = json.loads(answers[0].splitlines()[-1])
    assert "Successfully tagged" in last.get("stream", ""), last
    return took


def _context(dockerfile: str) -> bytes:
    files = {f"f{number}": b"%d\n" % number * 100 for number in range(100)}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in {**files, "Dockerfile": dockerfile.encode()}.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
