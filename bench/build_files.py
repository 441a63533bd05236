"""Files of a build: `python -m bench.build_files [--files 50000] [--large 1024] [--at DIRECTORY]`.

Digests and copies a folder of many small files, then one large file (MiB), beside what `cp -a`
takes for the same. Wall time and processor time, the best of three rounds; needs root.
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
IN_A_DIRECTORY = 25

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
    bed = _Bed(root)
    print(f"{count} files of 2 KB")
    await _show("digest, nothing known", bed.digest(small, anew=True))
    await _show("digest, nothing changed", bed.digest(small))
    await _show("digest, one file changed", bed.digest(small, change=small / "d0/e0/0"))
    await _show("copy", bed.copy(small))
    await _show("copy with --chown", bed.copy(small, owner="1000"))
    await _show("cp -a", bed.plain(small))
    print(f"one file of {megabytes} MiB")
    await _show("digest, nothing known", bed.digest(large, anew=True))
    await _show("copy", bed.copy(large))
    await _show("copy with --chown", bed.copy(large, owner="1000"))
    await _show("cp -a", bed.plain(large))


def _fill(root: Path, count: int) -> None:
    for number in range(count):
        place = number // IN_A_DIRECTORY
        directory = root / f"d{place // 20}" / f"e{place % 20}"
        if number % IN_A_DIRECTORY == 0:
            directory.mkdir(parents=True)
        (directory / f"{number}").write_bytes(f"{number:08}\n".encode() * 220)


class _Bed:
    """What is measured: each call returns work to be done several times."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._files = FileOps(root / "memory")

    def digest(self, folder: Path, *, anew: bool = False, change: Path | None = None) -> Work:
        """Digest a folder of the client."""

        async def work() -> object:
            if anew:
                shutil.rmtree(self._root / "memory")
                (self._root / "memory").mkdir()
            if change is not None:
                new = change.with_name("new")
                new.write_text(str(time.time_ns()))
                new.replace(change)
            return await self._files.digest(FileTree(folder, (folder,)), _part())

        return work

    def copy(self, folder: Path, owner: str = "") -> Work:
        """Copy a folder of the client into a new layer."""

        async def work() -> object:
            layer = self._empty() / "upper"
            layer.mkdir()
            action = CopyFiles(parts=(_part(),), destination="/app/", owner=owner)
            await self._files.copy([FileTree(folder, (folder,))], action, NewLayer(layer))
            return None

        return work

    def plain(self, folder: Path) -> Work:
        """Copy a folder with the system's own command."""

        async def work() -> object:
            command = ["cp", "-a", "--reflink=auto", str(folder), str(self._empty() / "copy")]
            return await asyncio.to_thread(subprocess.run, command, check=True)

        return work

    def _empty(self) -> Path:
        step = self._root / "step"
        shutil.rmtree(step, ignore_errors=True)
        step.mkdir()
        return step


def _part() -> CopyPart:
    return CopyPart(source=LocalFiles("context"), paths=(".",))


async def _show(name: str, work: Work) -> None:
    """Print the best wall time and processor time of some rounds."""
    walls, processors = [], []
    for _ in range(ROUNDS):
        before, start = _processor_s(), time.perf_counter()
        await work()
        walls.append(time.perf_counter() - start)
        processors.append(_processor_s() - before)
    print(f"  {name:26} {min(walls) * 1e3:8.0f} ms   processor {min(processors) * 1e3:8.0f} ms")


def _processor_s() -> float:
    """Return the processor time of this process and those that it waited for."""
    used = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    return sum(each.ru_utime + each.ru_stime for each in used)


if __name__ == "__main__":
    main()
