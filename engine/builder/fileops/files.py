"""File operations of COPY, ADD and WORKDIR. Small jobs run in threads, large jobs in a worker."""

from __future__ import annotations

import marshal
import os
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from engine.adapters.trash import delete_tree_best_effort
from engine.adapters.worker_launcher import (
    ProcessRunner,
    find_package_path,
    parse_worker_error,
    run_with_processes,
    worker_command,
)
from engine.builder.fileops import jobs, read_files
from engine.builder.fileops.content_hash import HashBudgetExceeded
from engine.builder.fileops.core.chown import LinkRequiresNumericOwner, resolve_owner
from engine.builder.fileops.errors import decode_error, encode_error
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.fileops.hash_cache import (
    get_cache_file,
    remove_stale_files,
    remove_temporary_files,
)
from engine.builder.fileops.layer_directory import CopyConflict
from engine.builder.fileops.select_sources import MissingPath, read_small_file
from engine.builder.plan import steps
from engine.core.id_maps import IdMaps, UnmappedId
from skep.api.errors import InvalidArgument
from skep.api.patterns import wildcards

Result = TypeVar("Result")

_MAX_THREADS = 4
_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_MAX_PASSWD_BYTES = 16 << 20


class FileOps:
    """Hashes and copies files for build steps. No path or symlink can escape its root directory.

    Content hashes are cached in `cache_dir`.
    """

    def __init__(self, cache_dir: Path) -> None:
        cache_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        remove_temporary_files(cache_dir)
        remove_stale_files(cache_dir)
        self._cache_dir = cache_dir
        self._executor = ThreadPoolExecutor(_MAX_THREADS, "build-files")

    async def digest(
        self,
        tree: FileTree,
        part: steps.CopyPart,
        exclude: Sequence[str] = (),
        *,
        keeps_parents: bool = False,
        with_owners: bool = False,
    ) -> str:
        """Return the content hash of the files that a `CopyPart` selects.

        The hash covers names, file types, permissions, links and contents, but not timestamps.
        Owners are hashed only if `with_owners` is set, as it is for files from another stage.
        Errors:  NoSuchSource, for a path without wildcards.
        """
        is_cacheable = tree.layers == (tree.root,) and not with_owners
        cache_file = str(get_cache_file(self._cache_dir, tree.root)) if is_cacheable else ""
        selection_args = _get_source_patterns(tree, part), list(exclude), keeps_parents, with_owners

        def run(runner: ProcessRunner) -> str:
            if cache_file and not os.path.exists(cache_file):
                remove_stale_files(self._cache_dir)
            with _open_directory(tree.root) as root:
                try:
                    return jobs.digest(
                        root, cache_file, *selection_args, budget=jobs.MAX_THREAD_ENTRIES
                    )
                except HashBudgetExceeded:
                    return run_job(runner, "digest", (root, cache_file, *selection_args), [root])

        return await self._run(run)

    async def copy(
        self,
        trees: Sequence[FileTree],
        action: steps.CopyFiles,
        layer: NewLayer,
        ids: IdMaps | None = None,
    ) -> None:
        """Copy the sources of a COPY into a layer. `trees[i]` holds the files of `action.parts[i]`.

        `ids` are the ID maps of `--userns-remap`. Files in the trees and in the layer are owned by
        the remapped host IDs.
        Errors:  NoSuchSource, InvalidArgument (a file where a directory is needed, no such user),
                 NoSpaceLeft. After an error, the layer is unusable.
        """
        await self._run(partial(_copy, trees, action, layer, ids))

    async def checksums(self, tree: FileTree) -> dict[str, str]:
        """Return the `sha256:` digest of each regular file, by path."""
        return await self._run(lambda _: _with_open_root(tree, read_files.compute_checksums))

    async def has_content(self, tree: FileTree, path: str) -> bool:
        """Return whether a path is a directory with files that are neither empty nor hidden."""
        return await self._run(
            lambda _: _with_open_root(tree, lambda root: read_files.has_content(root, path))
        )

    async def read_directory(self, tree: FileTree, path: str) -> dict[str, bytes]:
        """Return the files of a directory by name, {} if it does not exist.

        Errors:  InvalidArgument (too large).
        """
        return await self._run(
            lambda _: _with_open_root(tree, lambda root: read_files.read_directory(root, path))
        )

    async def make_directory(
        self, action: steps.MakeDirectory, layer: NewLayer, ids: IdMaps | None = None
    ) -> None:
        """Create a directory and its missing parents, with mode 0755.

        Errors:  InvalidArgument (the path is not a directory, no such user), NoSpaceLeft.
        """

        def run(_: ProcessRunner) -> None:
            with ExitStack() as stack:
                upper, lower = _open_layer(stack, layer)
                owner = _resolve_host_owner(action.user, lower, ids) if action.user else None
                jobs.make_directory((upper, lower, ""), action.path, owner, ids)

        await self._run(run)

    def close(self) -> None:
        """Stop the threads."""
        self._executor.shutdown(wait=False, cancel_futures=True)

    async def _run(self, work: Callable[[ProcessRunner], Result]) -> Result:
        return await run_with_processes(self._executor, partial(_translate_errors, work))


def _copy(
    trees: Sequence[FileTree],
    action: steps.CopyFiles,
    layer: NewLayer,
    ids: IdMaps | None,
    runner: ProcessRunner,
) -> None:
    if action.is_link:
        layer = NewLayer(layer.upper)
    with ExitStack() as stack:
        upper, lower = _open_layer(stack, layer)
        if action.is_link and not action.owner.replace(":", "").isdecimal() and action.owner:
            raise LinkRequiresNumericOwner(action.owner)
        owner = _resolve_host_owner(action.owner, lower, ids) if action.owner else None
        parts = [
            (
                stack.enter_context(_open_directory(tree.root)),
                [stack.enter_context(_open_directory(path)) for path in tree.layers],
                _get_source_patterns(tree, part),
                _may_unpack(part.source, action.unpack),
            )
            for tree, part in zip(trees, action.parts, strict=True)
        ]
        selection_args = list(action.exclude), action.keeps_parents
        job_arguments = (
            parts, action.destination, owner, action.mode, *selection_args,
            ids.to_text() if ids else "",
        )  # fmt: skip
        preserves_attributes = not (action.owner or action.mode or ids)
        if not jobs.needs_worker_process(
            parts, *selection_args, preserves_attributes=preserves_attributes
        ):
            jobs.copy((upper, lower, ""), *job_arguments)
            return
        scratch = Path(tempfile.mkdtemp(prefix="unpack-", dir=layer.upper.parent))
        stack.callback(delete_tree_best_effort, scratch)
        descriptors = [upper, *([lower] if lower >= 0 else []), *_list_descriptors(parts)]
        run_job(runner, "copy", ((upper, lower, str(scratch)), *job_arguments), descriptors)


def _with_open_root(tree: FileTree, read: Callable[[int], Result]) -> Result:
    with _open_directory(tree.root) as root:
        return read(root)


def _list_descriptors(parts: Sequence[jobs.OpenPart]) -> Iterator[int]:
    for root, layers, _, _ in parts:
        yield root
        yield from layers


def _get_source_patterns(tree: FileTree, part: steps.CopyPart) -> list[str]:
    """Return the source paths as patterns, escaping the names of here-documents and downloads."""
    match part.source:
        case steps.InlineFiles():
            return [wildcards.escape_wildcards(name) for name in part.paths]
        case steps.RemoteFile() if part.paths == ("/",):
            return [wildcards.escape_wildcards(name) for name in os.listdir(tree.root)]
        case _:
            return list(part.paths)


def _may_unpack(source: steps.Source, unpack: bool | None) -> bool:
    """Return whether to unpack a source's archives. Downloads are unpacked only with `--unpack`."""
    if isinstance(source, steps.GitFiles):
        return False
    return not isinstance(source, steps.RemoteFile) if unpack is None else unpack


def _resolve_host_owner(spec: str, lower: int, ids: IdMaps | None) -> tuple[int, int]:
    """Look up an owner in the lower layers, and return its host ids."""
    passwd, group = (
        (read_small_file(lower, f"/etc/{name}", _MAX_PASSWD_BYTES) if lower >= 0 else None) or b""
        for name in ("passwd", "group")
    )
    owner = resolve_owner(spec, passwd, group)
    try:
        return ids.to_host(*owner) if ids else owner
    except UnmappedId as error:
        raise InvalidArgument(str(error)) from error


def _open_layer(stack: ExitStack, layer: NewLayer) -> tuple[int, int]:
    upper = stack.enter_context(_open_directory(layer.upper))
    return upper, stack.enter_context(_open_directory(layer.lower)) if layer.lower else -1


@contextmanager
def _open_directory(path: Path) -> Iterator[int]:
    directory = os.open(path, _DIRECTORY_FLAGS)
    try:
        yield directory
    finally:
        os.close(directory)


def _translate_errors(work: Callable[[ProcessRunner], Result], runner: ProcessRunner) -> Result:
    try:
        return work(runner)
    except (MissingPath, CopyConflict, OSError) as error:
        raise decode_error(encode_error(error)) from error


def run_job(
    runner: ProcessRunner, name: str, arguments: tuple[Any, ...], descriptors: list[int]
) -> str:
    """Run a job in a worker process that inherits `descriptors`. Errors: SkepError."""
    command = worker_command("fileops", find_package_path("re2", "zstandard"))
    request = marshal.dumps((name, arguments))
    exit_code, stdout, stderr = runner.run(command, request, descriptors=descriptors)
    if exit_code != 0:
        raise decode_error(parse_worker_error(stderr))
    return os.fsdecode(stdout)
