"""The builders under test: Skep, dockerd, and Buildah (the builder of `podman build`)."""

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

from bench.harness.servers import Reference, Server, Skep
from tests.integration.node.images import busybox_archive
from tests.support.docker_plugins import CONFIGS

BUILDERS = Path(__file__).parents[2] / "build/builders"
_TICKS = os.sysconf("SC_CLK_TCK")


class BuildStats(NamedTuple):
    """Extra metrics of one build; `nan` where a builder has none."""

    until_copy_s: float = math.nan
    peak_bytes: float = math.nan


class Builder(Protocol):
    """Builds a context directory through a CLI."""

    name: str

    def build(self, directory: Path, *, no_cache: bool) -> BuildStats:
        """Build an image; with `no_cache` nothing may come from the cache."""

    def prune(self) -> None:
        """Empty the cache, including the cached context."""

    def cpu_s(self) -> float:
        """Return the CPU time of all builds so far."""


def open_builders(stack: ExitStack, name_filter: str) -> list[Builder]:
    """Start Skep, and the matching builders that `packaging/other_builders.sh` unpacked."""
    builders: list[Builder] = []
    daemons: dict[str, Skep | Reference] = {"skep": Skep()}
    if Reference.is_installed():
        daemons["dockerd"] = Reference()
    for name, daemon in daemons.items():
        if name == "skep" or name_filter in name:
            stack.callback(daemon.stop)
            builders.append(Docker(name, daemon.start()))
    binary = BUILDERS / "buildah/usr/bin/buildah"
    if binary.exists() and name_filter in "buildah":
        root = Path(tempfile.mkdtemp(prefix="skep-buildah-"))
        buildah = Buildah(binary, root)
        stack.callback(buildah.close)
        builders.append(buildah)
    return builders


class Docker:
    """Implements `Builder` with a daemon and the docker CLI."""

    def __init__(self, name: str, server: Server) -> None:
        self.name = name
        self._server = server
        self._environment = {**os.environ, "DOCKER_CONFIG": str(CONFIGS[-1])}
        server.docker("load", stdin=busybox_archive())

    def build(self, directory: Path, *, no_cache: bool) -> BuildStats:
        """Implement `Builder.build`."""
        flags = ["--no-cache"] if no_cache else []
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
        start_s = time.time()
        progress = _run([*command, str(directory)], self._environment)
        peak_kib = int((process / "status").read_text().partition("VmHWM:")[2].split()[0])
        return BuildStats(_first_copy_s(progress) - start_s, peak_kib << 10)

    def prune(self) -> None:
        """Implement `Builder.prune`."""
        self._server.docker("image", "rm", "-f", "built")
        self._server.docker("builder", "prune", "-af")

    def cpu_s(self) -> float:
        """Implement `Builder.cpu_s`; processes of RUN steps do not count."""
        return children_cpu_s() + _process_tree_cpu_s(self._server.pid)


class Buildah:
    """Implements `Builder` with the daemonless buildah."""

    name = "buildah"

    def __init__(self, binary: Path, root: Path) -> None:
        self._root = root
        storage = ["--root", f"{root}/data", "--runroot", f"{root}/run", "--storage-driver=overlay"]
        self._command = [str(binary), *storage]
        configuration, helpers = root / "containers.conf", binary.parents[1] / "lib/podman"
        configuration.write_text(
            f'[engine]\nhelper_binaries_dir = ["{helpers}"]\n'
            f'[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "{root}/networks"\n'
        )
        self._environment = {**os.environ, "CONTAINERS_CONF": str(configuration)}
        (root / "busybox.tar").write_bytes(busybox_archive())
        self._run_buildah("pull", "-q", f"docker-archive:{root}/busybox.tar")

    def build(self, directory: Path, *, no_cache: bool) -> BuildStats:
        """Implement `Builder.build`."""
        flags = ["--no-cache"] if no_cache else ["--layers"]
        self._run_buildah("build", "-q", "--runtime=runc", "-t", "built", *flags, str(directory))
        return BuildStats()

    def prune(self) -> None:
        """Implement `Builder.prune`: buildah caches only images, not the context."""
        self._run_buildah("rmi", "--prune", "--force")

    def cpu_s(self) -> float:
        """Implement `Builder.cpu_s`."""
        return children_cpu_s()

    def close(self) -> None:
        """Unmount and delete buildah's storage."""
        for line in reversed(Path("/proc/self/mountinfo").read_text().splitlines()):
            if (mount_point := line.split()[4]).startswith(f"{self._root}/"):
                subprocess.run(["umount", "-l", mount_point], check=False)
        shutil.rmtree(self._root, ignore_errors=True)

    def _run_buildah(self, *args: str) -> None:
        _run([*self._command, *args], self._environment)


def _run(command: list[str], environment: Mapping[str, str]) -> str:
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        message = f"{' '.join(command)}: {result.stderr[-2000:]}"
        raise RuntimeError(message)
    return result.stderr


def _first_copy_s(progress: str) -> float:
    """Return when the first COPY began, in seconds since the epoch, from BuildKit's progress."""
    starts = [
        datetime.fromisoformat(step["started"]).timestamp()
        for text in re.split(r"(?m)^(?={)", progress)[1:]
        for step in json.JSONDecoder().raw_decode(text)[0].get("vertexes") or ()
        if "] COPY " in step["name"] and step.get("started")
    ]
    return min(starts, default=math.nan)


def children_cpu_s() -> float:
    """Return the CPU time of reaped child processes."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def _process_tree_cpu_s(root: int) -> float:
    """Return the CPU time of a daemon and its descendants, including reaped ones."""
    parents, usage = {}, {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rpartition(")")[2].split()
        except OSError:
            continue  # The process has exited.
        parents[int(path.parent.name)] = int(fields[1])
        usage[int(path.parent.name)] = sum(map(int, fields[11:15])) / _TICKS
    return sum(usage[pid] for pid in usage if _is_descendant(pid, root, parents))


def _is_descendant(pid: int, root: int, parents: Mapping[int, int]) -> bool:
    while pid in parents and pid != root:
        pid = parents[pid]
    return pid == root
