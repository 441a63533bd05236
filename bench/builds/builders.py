"""The builders that are measured: ours, two of Docker's, and Buildah, as `podman build` has it."""

from __future__ import annotations

import json
import math
import os
import re
import resource
import shutil
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import ExitStack
from datetime import datetime
from pathlib import Path
from typing import NamedTuple, Protocol

from bench.servers import Reference, Server, Skep
from tests.docker_plugins import CONFIGS
from tests.integration.node.images import busybox_archive

BUILDERS = Path(__file__).parents[2] / "build/builders"
_TICKS = os.sysconf("SC_CLK_TCK")


class Details(NamedTuple):
    """More figures of one build; `nan` where a builder has none."""

    until_copy_s: float = math.nan
    peak_bytes: float = math.nan


class Builder(Protocol):
    """Builds folders by a command."""

    name: str

    def build(self, folder: Path, *, is_new: bool) -> Details:
        """Build an image; with `is_new` nothing may come from the cache."""

    def forget(self) -> None:
        """Empty the cache, the copy of the folder included."""

    def processor_s(self) -> float:
        """Return the processor time that all builds took so far."""


def open_builders(stack: ExitStack, chosen: str) -> list[Builder]:
    """Start ours, and of those that `packaging/other_builders.sh` has unpacked the chosen ones."""
    builders: list[Builder] = []
    daemons: dict[str, Skep | Reference] = {"skep": Skep()}
    if Reference.is_installed():
        daemons["dockerd"] = Reference()
    for name, daemon in daemons.items():
        if name == "skep" or chosen in name:
            stack.callback(daemon.stop)
            builders.append(Docker(name, daemon.start()))
    program = BUILDERS / "buildah/usr/bin/buildah"
    if program.exists() and chosen in "buildah":
        root = Path(tempfile.mkdtemp(prefix="skep-buildah-"))
        buildah = Buildah(program, root)
        stack.callback(buildah.close)
        builders.append(buildah)
    return builders


class Docker:
    """Fulfils `Builder` with a daemon and docker's own client."""

    def __init__(self, name: str, server: Server) -> None:
        self.name = name
        self._server = server
        self._environment = {**os.environ, "DOCKER_CONFIG": str(CONFIGS[-1])}
        server.docker("load", stdin=busybox_archive())

    def build(self, folder: Path, *, is_new: bool) -> Details:
        """Fulfil `Builder.build`."""
        flags = ["--no-cache"] if is_new else []
        command = [
            "docker",
            "-H",
            self._server.url,
            "build",
            "--progress=rawjson",
            "-t",
            "built",
            *flags,
        ]
        process = Path(f"/proc/{self._server.pid}")
        (process / "clear_refs").write_text("5")  # resets the peak: proc(5)
        begun = time.time()
        progress = _run([*command, str(folder)], self._environment)
        peak_kib = int((process / "status").read_text().partition("VmHWM:")[2].split()[0])
        return Details(_first_copy_s(progress) - begun, peak_kib << 10)

    def forget(self) -> None:
        """Fulfil `Builder.forget`."""
        self._server.docker("image", "rm", "-f", "built")
        self._server.docker("builder", "prune", "-af")

    def processor_s(self) -> float:
        """Fulfil `Builder.processor_s`; commands of steps do not count."""
        return children_s() + _tree_s(self._server.pid)


class Buildah:
    """Fulfils `Builder` with a program that needs no daemon."""

    name = "buildah"

    def __init__(self, program: Path, root: Path) -> None:
        self._root = root
        storage = ["--root", f"{root}/data", "--runroot", f"{root}/run", "--storage-driver=overlay"]
        self._command = [str(program), *storage]
        configuration, helpers = root / "containers.conf", program.parents[1] / "lib/podman"
        configuration.write_text(
            f'[engine]\nhelper_binaries_dir = ["{helpers}"]\n'
            f'[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "{root}/networks"\n'
        )
        self._environment = {**os.environ, "CONTAINERS_CONF": str(configuration)}
        (root / "busybox.tar").write_bytes(busybox_archive())
        self._do("pull", "-q", f"docker-archive:{root}/busybox.tar")

    def build(self, folder: Path, *, is_new: bool) -> Details:
        """Fulfil `Builder.build`."""
        flags = ["--no-cache"] if is_new else ["--layers"]
        self._do("build", "-q", "--runtime=runc", "-t", "built", *flags, str(folder))
        return Details()

    def forget(self) -> None:
        """Fulfil `Builder.forget`: it reads the folder itself, and keeps only images."""
        self._do("rmi", "--prune", "--force")

    def processor_s(self) -> float:
        """Fulfil `Builder.processor_s`."""
        return children_s()

    def close(self) -> None:
        """Remove all that it has."""
        for line in reversed(Path("/proc/self/mountinfo").read_text().splitlines()):
            if (point := line.split()[4]).startswith(f"{self._root}/"):
                subprocess.run(["umount", "-l", point], check=False)
        shutil.rmtree(self._root, ignore_errors=True)

    def _do(self, *words: str) -> None:
        _run([*self._command, *words], self._environment)


def _run(command: list[str], environment: Mapping[str, str]) -> str:
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        message = f"{' '.join(command)}: {done.stderr[-2000:]}"
        raise RuntimeError(message)
    return done.stderr


def _first_copy_s(progress: str) -> float:
    """Return when the first COPY began, in seconds since the epoch, from BuildKit's progress."""
    starts = [
        datetime.fromisoformat(step["started"]).timestamp()
        for text in re.split(r"(?m)^(?={)", progress)[1:]
        for step in json.JSONDecoder().raw_decode(text)[0].get("vertexes") or ()
        if "] COPY " in step["name"] and step.get("started")
    ]
    return min(starts, default=math.nan)


def children_s() -> float:
    """Return what the commands took that have ended."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _tree_s(root: int) -> float:
    """Return what a daemon took, with the processes that it started and those they waited for."""
    parents, used = {}, {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rpartition(")")[2].split()
        except OSError:
            continue  # It has ended meanwhile.
        parents[int(path.parent.name)] = int(fields[1])
        used[int(path.parent.name)] = sum(map(int, fields[11:15])) / _TICKS
    return sum(used[pid] for pid in used if _is_below(pid, root, parents))


def _is_below(pid: int, root: int, parents: Mapping[int, int]) -> bool:
    while pid in parents and pid != root:
        pid = parents[pid]
    return pid == root
