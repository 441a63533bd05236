"""Benchmark `POST /build` of a twelve-step Dockerfile, uncached and fully cached."""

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
    """Build cases with a context of 100 small files."""

    def __init__(self) -> None:
        self._numbers = itertools.count()

    def cases(self) -> list[Case]:
        """Return the cases."""
        return [
            Case("build, 12 steps", "ms", "lower", 0.5, self._uncached, 5),
            Case("build, 12 steps cached", "ms", "lower", 0.5, self._cached, 9),
        ]

    def _uncached(self, server: Server) -> float:
        return _build(server, f"{server.name} {next(self._numbers)}")

    def _cached(self, server: Server) -> float:
        return _build(server, "cached")


def _build(server: Server, cache_buster: str) -> float:
    """Build and tag an image whose commands contain `cache_buster`; return the time in ms."""
    context = _context(twelve_steps(cache_buster))
    api = Connection(server.socket)

    def work() -> bytes:
        headers = {"Content-Type": "application/x-tar"}
        api.request("POST", "/v1.41/build?t=built&rm=1", body=context, headers=headers)
        return api.getresponse().read()

    responses: list[bytes] = []
    elapsed = 1000 * seconds(lambda: responses.append(work()))
    last = json.loads(responses[0].splitlines()[-1])
    assert "Successfully tagged" in last.get("stream", ""), last
    return elapsed


def _context(dockerfile: str) -> bytes:
    files = {f"f{number}": b"%d\n" % number * 100 for number in range(100)}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in {**files, "Dockerfile": dockerfile.encode()}.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()
