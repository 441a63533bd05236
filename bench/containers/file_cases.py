"""Benchmark `docker cp` with a tree, one large file, many small files, and one small file."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path

from bench.containers.cases import SLEEP, seconds
from bench.harness.api import Connection
from bench.harness.measure import Case
from bench.harness.servers import Server

LARGE_BYTES = 100 << 20
# The sizes of the files of each directory. The tree has 200 MB: most files are small, and most
# bytes are in large files, as in an application with its dependencies.
_DIRECTORIES = {
    "many": [2000] * 3000,
    "tree": [4 << 10] * 1280 + [64 << 10] * 560 + [1 << 20] * 80 + [20 << 20] * 4,
}


class FileCases:
    """Copies between a running container and the host's temporary directory."""

    def __init__(self) -> None:
        self._root = Path(tempfile.mkdtemp(prefix="skep-bench-files-"))
        self._containers: dict[str, str] = {}

    def cases(self) -> list[Case]:
        """Return the cases."""
        return [
            Case("cp in, tree of 200 MB", "ms", "lower", 0.7, self._copy_in("tree"), 5),
            Case("cp in, 100 MB", "ms", "lower", 1.0, self._copy_in("large"), 5),
            Case("cp out, 100 MB", "ms", "lower", 1.0, self._copy_out("large"), 5),
            Case("cp in, 3,000 files", "ms", "lower", 1.0, self._copy_in("many"), 3),
            Case("cp out, 3,000 files", "ms", "lower", 1.0, self._copy_out("many"), 3),
            Case("cp in, one file", "ms", "lower", 1.0, self._copy_in("one"), 7),
            Case("cp out, one file", "ms", "lower", 1.0, self._copy_out("one"), 7),
        ]

    def close(self) -> None:
        """Delete the files."""
        shutil.rmtree(self._root, ignore_errors=True)

    def _copy_in(self, name: str) -> Callable[[Server], float]:
        def run(server: Server) -> float:
            source, ref = self._source(name), self._container(server)
            server.docker("exec", ref, "rm", "-rf", f"/{name}")
            return 1000 * seconds(lambda: server.docker("cp", str(source), f"{ref}:/{name}"))

        return run

    def _copy_out(self, name: str) -> Callable[[Server], float]:
        copy_in = self._copy_in(name)
        prepared_servers: set[str] = set()

        def run(server: Server) -> float:
            ref, target = self._container(server), self._root / f"back-{name}"
            if server.name not in prepared_servers:
                copy_in(server)
                prepared_servers.add(server.name)
            elapsed = 1000 * seconds(lambda: server.docker("cp", f"{ref}:/{name}", str(target)))
            shutil.rmtree(target) if target.is_dir() else target.unlink()
            return elapsed

        return run

    def _container(self, server: Server) -> str:
        if server.name not in self._containers:
            api = Connection(server.socket)
            body = {**SLEEP, "HostConfig": {"NetworkMode": "none"}}
            ref: str = api.call("POST", "/containers/create", body)["Id"]
            api.call("POST", f"/containers/{ref}/start")
            self._containers[server.name] = ref
        return self._containers[server.name]

    def _source(self, name: str) -> Path:
        source = self._root / name
        if source.exists():
            return source
        if name in _DIRECTORIES:
            for number, size in enumerate(_DIRECTORIES[name]):
                file = source / f"{number // 50}" / f"{number}"
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(os.urandom(size))
        else:
            source.write_bytes(os.urandom(LARGE_BYTES if name == "large" else 2000))
        return source
