"""Files of builds on the local disk: small jobs in threads, large ones in processes."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TypeVar

from api.errors import InvalidArgument
from engine.adapters.tree_delete import delete_tree
from engine.adapters.worker_launcher import (
    ProcessRunner,
    run_with_processes,
)
from engine.builder.dockerfile.wildcards import escape_wildcards
from engine.builder.fileops import jobs, read_files
from engine.builder.fileops.content_hash import HashBudgetExceeded
from engine.builder.fileops.core.chown import NamesWithLink, resolve_owner
from engine.builder.fileops.errors import translated, words
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.fileops.hash_cache import forget_gone, forget_half_written, memory_of
from engine.builder.fileops.layer_directory import Refused
from engine.builder.fileops.process import run_job
from engine.builder.fileops.select_sources import MissingPath, read_small
from engine.builder.plan.steps import (
    CopyFiles,
    CopyPart,
    GitFiles,
    InlineFiles,
    MakeDirectory,
    RemoteFile,
    Source,
)
from engine.core.runtime.id_maps import IdMaps, NotMapped

Result = TypeVar("Result")

_LANES = 4
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_ACCOUNTS_BYTES = 16 << 20


class FileOps:
    """Fulfils `FileOps`. What is known of folders is kept below `memory`."""

    def __init__(self, memory: Path) -> None:
        memory.mkdir(mode=0o700, parents=True, exist_ok=True)
        forget_half_written(memory)
        forget_gone(memory)
        self._memory = memory
        self._lane = ThreadPoolExecutor(_LANES, "build-files")

    async def digest(
        self,
        tree: FileTree,
        part: CopyPart,
        exclude: Sequence[str] = (),
        *,
        keeps_parents: bool = False,
        with_owners: bool = False,
    ) -> str:
        """Return a digest of what a part selects."""
        is_kept = tree.layers == (tree.root,) and not with_owners
        known = str(memory_of(self._memory, tree.root)) if is_kept else ""
        choice = _paths(tree, part), list(exclude), keeps_parents, with_owners

        def run(processes: ProcessRunner) -> str:
            if known and not os.path.exists(known):
                forget_gone(self._memory)
            with _opened(tree.root) as root:
                try:
                    return jobs.digest(root, known, *choice, budget=jobs.FEW_ENTRIES)
                except HashBudgetExceeded:
                    return run_job(processes, "digest", (root, known, *choice), [root])

        return await self._run(run)

    async def copy(
        self,
        trees: Sequence[FileTree],
        action: CopyFiles,
        layer: NewLayer,
        ids: IdMaps | None = None,
    ) -> None:
        """Copy the parts into a layer."""
        await self._run(partial(_copy, trees, action, layer, ids))

    async def checksums(self, tree: FileTree) -> dict[str, str]:
        """Return the checksum of each regular file."""
        return await self._run(lambda _: _read(tree, read_files.checksums))

    async def read_directory(self, tree: FileTree, folder: str) -> dict[str, bytes]:
        """Return the files in a folder."""
        return await self._run(
            lambda _: _read(tree, lambda top: read_files.read_directory(top, folder))
        )

    async def make_directory(
        self, action: MakeDirectory, layer: NewLayer, ids: IdMaps | None = None
    ) -> None:
        """Make a directory and those above it, if it is not there."""

        def run(_: ProcessRunner) -> None:
            with ExitStack() as stack:
                upper, below = _open_layer(stack, layer)
                owner = _owner(action.user, below, ids) if action.user else None
                jobs.make_directory((upper, below, ""), action.path, owner, ids)

        await self._run(run)

    def close(self) -> None:
        """Stop the threads."""
        self._lane.shutdown(wait=False, cancel_futures=True)

    async def _run(self, work: Callable[[ProcessRunner], Result]) -> Result:
        return await run_with_processes(self._lane, partial(_translate, work))


def _copy(
    trees: Sequence[FileTree],
    action: CopyFiles,
    layer: NewLayer,
    ids: IdMaps | None,
    processes: ProcessRunner,
) -> None:
    if action.is_link:
        layer = NewLayer(layer.upper)
    with ExitStack() as stack:
        upper, below = _open_layer(stack, layer)
        if action.is_link and not action.owner.replace(":", "").isdecimal() and action.owner:
            raise NamesWithLink(action.owner)
        owner = _owner(action.owner, below, ids) if action.owner else None
        parts = [
            (
                stack.enter_context(_opened(tree.root)),
                [stack.enter_context(_opened(each)) for each in tree.layers],
                _paths(tree, part),
                _may_unpack(part.source, action.unpack),
            )
            for tree, part in zip(trees, action.parts, strict=True)
        ]
        rules = list(action.exclude), action.keeps_parents
        rest = (
            parts, action.destination, owner, action.mode, *rules, ids.text() if ids else "",
        )  # fmt: skip
        keeps_looks = not (action.owner or action.mode or ids)
        if not jobs.is_large(parts, *rules, keeps_looks=keeps_looks):
            jobs.copy((upper, below, ""), *rest)
            return
        scratch = Path(tempfile.mkdtemp(prefix="unpack-", dir=layer.upper.parent))
        stack.callback(delete_tree, scratch)
        held = [upper, *([below] if below >= 0 else []), *_descriptors(parts)]
        run_job(processes, "copy", ((upper, below, str(scratch)), *rest), held)


def _read(tree: FileTree, read: Callable[[int], Result]) -> Result:
    with _opened(tree.root) as top:
        return read(top)


def _descriptors(parts: Sequence[jobs.Part]) -> Iterator[int]:
    for root, shared, _, _ in parts:
        yield root
        yield from shared


def _paths(tree: FileTree, part: CopyPart) -> list[str]:
    """Return what is read of a source; the names of its own files are no patterns."""
    match part.source:
        case InlineFiles():
            return [escape_wildcards(each) for each in part.paths]
        case RemoteFile() if part.paths == ("/",):
            return [escape_wildcards(each) for each in os.listdir(tree.root)]
        case _:
            return list(part.paths)


def _may_unpack(source: Source, wish: bool | None) -> bool:
    """Tell whether archives of a source are unpacked; downloaded ones only where asked for."""
    if isinstance(source, GitFiles):
        return False
    return not isinstance(source, RemoteFile) if wish is None else wish


def _owner(spec: str, below: int, ids: IdMaps | None) -> tuple[int, int]:
    """Return the host's numbers of an owner that is looked up in a tree."""
    passwd, group = (
        (read_small(below, f"/etc/{name}", _ACCOUNTS_BYTES) if below >= 0 else None) or b""
        for name in ("passwd", "group")
    )
    owner = resolve_owner(spec, passwd, group)
    try:
        return ids.to_host(*owner) if ids else owner
    except NotMapped as error:
        raise InvalidArgument(str(error)) from error


def _open_layer(stack: ExitStack, layer: NewLayer) -> tuple[int, int]:
    upper = stack.enter_context(_opened(layer.upper))
    return upper, stack.enter_context(_opened(layer.below)) if layer.below else -1


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    directory = os.open(path, _DIRECTORY)
    try:
        yield directory
    finally:
        os.close(directory)


def _translate(work: Callable[[ProcessRunner], Result], processes: ProcessRunner) -> Result:
    try:
        return work(processes)
    except (MissingPath, Refused, OSError) as error:
        raise translated(words(error)) from error
