"""Content hashes of build sources, and the hash cache for unchanged files."""

from __future__ import annotations

import os
import tracemalloc
from collections.abc import Callable
from pathlib import Path

import pytest

from engine.builder.dockerfile.errors import NoSuchSource
from engine.builder.fileops import jobs
from engine.builder.fileops.content_hash import HashBudgetExceeded
from engine.builder.fileops.file_tree import FileTree
from engine.builder.fileops.files import FileOps
from engine.builder.plan.steps import CopyPart, StepFiles
from tests.integration.node.builder.fileops_harness import FileOpsHarness, write_files

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture
def fileops(tmp_path: Path) -> FileOpsHarness:
    """Return a harness with files in its context."""
    harness = FileOpsHarness(tmp_path)
    write_files(harness.context, {"a": "a", "d/b": "b", "d/e/c": "c", "link": "->a", "d/gone": "g"})
    return harness


def replace_file(path: Path, content: str) -> None:
    """Replace a file by renaming a new one over it, as the context transfer does."""
    new = path.with_name(f"{path.name}.new")
    new.write_text(content)
    new.replace(path)


CHANGES: dict[str, Callable[[Path], object]] = {
    "content": lambda root: replace_file(root / "d/e/c", "other"),
    "content of the same size": lambda root: replace_file(root / "d/b", "x"),
    "name": lambda root: (root / "d/b").rename(root / "d/bb"),
    "new file": lambda root: (root / "d/e/new").write_text(""),
    "new empty directory": lambda root: (root / "d/new").mkdir(),
    "deletion": lambda root: (root / "d/gone").unlink(),
    "mode of a directory": lambda root: (root / "d/e").chmod(0o700),
    "attribute of a directory": lambda root: os.setxattr(root / "d/e", "user.a", b"1"),
    "link": lambda root: ((root / "link").unlink(), (root / "link").symlink_to("d")),
    "kind": lambda root: ((root / "link").unlink(), (root / "link").write_text("a")),
}  # fmt: skip


@pytest.mark.parametrize("change", CHANGES)
async def test_change_alters_the_digest(fileops: FileOpsHarness, change: str) -> None:
    before = await fileops.digest()

    CHANGES[change](fileops.context)

    assert before != await fileops.digest()


async def test_mtime_does_not_affect_the_digest(fileops: FileOpsHarness) -> None:
    before = await fileops.digest()

    for path in (fileops.context / "a", fileops.context / "d", fileops.context):
        os.utime(path, (1, 2))

    assert before == await fileops.digest()


async def test_unselected_files_do_not_affect_the_digest(fileops: FileOpsHarness) -> None:
    before = [await fileops.digest("d/e"), await fileops.digest("/", exclude=["a"])]

    replace_file(fileops.context / "a", "other")

    assert before == [await fileops.digest("d/e"), await fileops.digest("/", exclude=["a"])]


async def test_digest_covers_exactly_the_files_that_patterns_match(fileops: FileOpsHarness) -> None:
    by_parents = await fileops.digest("**/c", keeps_parents=True)
    by_wildcard = await fileops.digest("d/*")

    replace_file(fileops.context / "d/b", "other")

    assert by_parents == await fileops.digest("**/c", keeps_parents=True)
    assert by_wildcard != await fileops.digest("d/*")


async def test_missing_path_is_reported(fileops: FileOpsHarness) -> None:
    with pytest.raises(NoSuchSource, match=r'^"/d/nope": not found$'):
        await fileops.digest("d/nope")


async def test_cached_digest_equals_a_fresh_digest_after_each_change(
    fileops: FileOpsHarness,
) -> None:
    for change in CHANGES.values():
        await fileops.digest()
        change(fileops.context)
        cached_digest = await fileops.digest()

        uncached = FileOps(fileops.root / f"memory-{cached_digest[-8:]}")
        part = CopyPart(source=StepFiles("s"), paths=("/",))
        assert cached_digest == await uncached.digest(FileTree(fileops.context), part)


async def test_unchanged_directories_are_not_hashed_again(fileops: FileOpsHarness) -> None:
    """Only the changed directory's entries are read, so a small budget is enough."""
    for number in range(2100):
        (fileops.context / "d/e" / f"{number}").write_text(f"{number}")
    wait_for_the_next_tick(fileops.context / "d/e")
    await fileops.digest()
    replace_file(fileops.context / "d/b", "other")
    [cache_file] = (fileops.root / "memory").iterdir()
    root = os.open(fileops.context, os.O_RDONLY)

    rules = ["/"], [], False, False
    with pytest.raises(HashBudgetExceeded):
        jobs.digest(root, "", *rules, budget=10)
    digest = jobs.digest(root, str(cache_file), *rules, budget=10)

    os.close(root)
    assert digest == await fileops.digest()


async def test_corrupt_hash_cache_is_ignored(fileops: FileOpsHarness) -> None:
    before = await fileops.digest()
    [cache_file] = (fileops.root / "memory").iterdir()
    cache_file.write_bytes(cache_file.read_bytes()[:-3])

    assert before == await fileops.digest()


async def test_hash_cache_of_a_deleted_directory_is_removed_at_startup(
    fileops: FileOpsHarness,
) -> None:
    await fileops.digest()
    fileops.context.rename(fileops.root / "elsewhere")

    FileOps(fileops.root / "memory")

    assert list((fileops.root / "memory").iterdir()) == []


async def test_owners_affect_the_digest_only_on_request(fileops: FileOpsHarness) -> None:
    part = CopyPart(source=StepFiles("s"), paths=("/",))

    async def digests() -> list[str]:
        both = [False, True]
        return [
            await fileops.files.digest(FileTree(fileops.context), part, with_owners=with_owners)
            for with_owners in both
        ]

    before = await digests()
    os.chown(fileops.context / "a", 7, 8)

    assert [old == new for old, new in zip(before, await digests(), strict=True)] == [True, False]


def wait_for_the_next_tick(path: Path) -> None:
    """Wait until the kernel's coarse clock has moved past the directory's ctime."""
    probe = path.parent.parent.parent / "probe"
    changed = path.stat().st_ctime_ns
    while probe.stat().st_ctime_ns < changed + 30_000_000 if probe.exists() else True:
        probe.write_text("")


@pytest.mark.parametrize("size", [(1 << 20) + 1, (24 << 20) + 1])
async def test_large_file_is_hashed_fully_in_bounded_memory(
    fileops: FileOpsHarness, size: int
) -> None:
    """The daemon hashes a few large files in its own process, with one thread per CPU."""
    replace_file(fileops.context / "large", "a" * size)
    before = await fileops.digest()
    replace_file(fileops.context / "large", "a" * (size - 1) + "b")

    tracemalloc.start()
    try:
        after = await fileops.digest()
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert before != after
    assert peak_bytes < 4 << 20
