"""`python -m bench.builds.files [--files 50000] [--large 1024] [--at DIRECTORY]`.

Benchmarks the builder's file operations. Digests and copies a directory of many small files, then
one large file (MiB), and compares with `cp -a`. Prints wall time and CPU time, the best of three
rounds. Needs root.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import resource
import shutil
import subprocess
import tempfile
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.fileops.files import FileOps
from engine.builder.plan.steps import CopyFiles, CopyPart, LocalFiles

ROUNDS = 3
FILES_PER_DIRECTORY = 25

Work = Callable[[], Awaitable[object]]


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--files", type=int, default=50_000)
    parser.add_argument("--large", type=int, default=1024, help="MiB of the large file")
    parser.add_argument("--at", default=None, help="where to put the files")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.at) as directory:
        asyncio.run(_measure(Path(directory), options.files, options.large))


async def _measure(root: Path, count: int, megabytes: int) -> None:
    small, large = root / "small", root / "large"
    _fill(small, count)
    large.mkdir()
    with (large / "file").open("wb") as file:
        for _ in range(megabytes):
            file.write(os.urandom(1 << 20))
    workloads = _Workloads(root)
    print(f"{count} files of 2 KB")
    await _print_timing("digest, nothing known", workloads.digest(small, cold=True))
    await _print_timing("digest, nothing changed", workloads.digest(small))
    await _print_timing(
        "digest, one file changed", workloads.digest(small, change=small / "d0/e0/0")
    )
    await _print_timing("copy", workloads.copy(small))
    await _print_timing("copy with --chown", workloads.copy(small, owner="1000"))
    await _print_timing("cp -a", workloads.cp(small))
    print(f"one file of {megabytes} MiB")
    await _print_timing("digest, nothing known", workloads.digest(large, cold=True))
    await _print_timing("copy", workloads.copy(large))
    await _print_timing("copy with --chown", workloads.copy(large, owner="1000"))
    await _print_timing("cp -a", workloads.cp(large))


def _fill(root: Path, count: int) -> None:
    for number in range(count):
        index = number // FILES_PER_DIRECTORY
        directory = root / f"d{index // 20}" / f"e{index % 20}"
        if number % FILES_PER_DIRECTORY == 0:
            directory.mkdir(parents=True)
        (directory / f"{number}").write_bytes(f"{number:08}\n".encode() * 220)


class _Workloads:
    """Factories of the repeatable operations to time."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._files = FileOps(root / "memory")

    def digest(self, directory: Path, *, cold: bool = False, change: Path | None = None) -> Work:
        """Digest a context directory."""

        async def work() -> object:
            if cold:
                shutil.rmtree(self._root / "memory")
                (self._root / "memory").mkdir()
            if change is not None:
                new = change.with_name("new")
                new.write_text(str(time.time_ns()))
                new.replace(change)
            return await self._files.digest(FileTree(directory, (directory,)), _part())

        return work

    def copy(self, directory: Path, owner: str = "") -> Work:
        """Copy a context directory into a new layer."""

        async def work() -> object:
            layer = self._empty() / "upper"
            layer.mkdir()
            action = CopyFiles(parts=(_part(),), destination="/app/", owner=owner)
            await self._files.copy([FileTree(directory, (directory,))], action, NewLayer(layer))
            return None

        return work

    def cp(self, directory: Path) -> Work:
        """Copy a directory with `cp -a`."""

        async def work() -> object:
            command = ["cp", "-a", "--reflink=auto", str(directory), str(self._empty() / "copy")]
            return await asyncio.to_thread(subprocess.run, command, check=True)

        return work

    def _empty(self) -> Path:
        step = self._root / "step"
        shutil.rmtree(step, ignore_errors=True)
        step.mkdir()
        return step


def _part() -> CopyPart:
    return CopyPart(source=LocalFiles("context"), paths=(".",))


async def _print_timing(name: str, work: Work) -> None:
    """Print the best wall time and CPU time of `ROUNDS` rounds."""
    wall_times, cpu_times = [], []
    for _ in range(ROUNDS):
        before, start = _cpu_s(), time.perf_counter()
        await work()
        wall_times.append(time.perf_counter() - start)
        cpu_times.append(_cpu_s() - before)
    print(f"  {name:26} {min(wall_times) * 1e3:8.0f} ms   CPU {min(cpu_times) * 1e3:8.0f} ms")


def _cpu_s() -> float:
    """Return the CPU time of this process and its reaped children."""
    usages = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


if __name__ == "__main__":
    main()
