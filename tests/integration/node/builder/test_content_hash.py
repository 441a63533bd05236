"""What counts for the cache of a build, and what is kept of unchanged files."""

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
def tree(tmp_path: Path) -> FileOpsHarness:
    """Lend a context with some files."""
    made = FileOpsHarness(tmp_path)
    write_files(made.context, {"a": "a", "d/b": "b", "d/e/c": "c", "link": "->a", "d/gone": "g"})
    return made


def replace(path: Path, content: str) -> None:
    """Write a file as clients' folders get theirs: a new one takes the place of the old."""
    new = path.with_name(f"{path.name}.new")
    new.write_text(content)
    new.replace(path)


CHANGES: dict[str, Callable[[Path], object]] = {
    "content": lambda root: replace(root / "d/e/c", "other"),
    "content of the same size": lambda root: replace(root / "d/b", "x"),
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
async def test_change_gives_another_digest(tree: FileOpsHarness, change: str) -> None:
    before = await tree.digest()

    CHANGES[change](tree.context)

    assert before != await tree.digest()


async def test_times_do_not_count(tree: FileOpsHarness) -> None:
    before = await tree.digest()

    for path in (tree.context / "a", tree.context / "d", tree.context):
        os.utime(path, (1, 2))

    assert before == await tree.digest()


async def test_files_beside_the_wanted_ones_do_not_count(tree: FileOpsHarness) -> None:
    before = [await tree.digest("d/e"), await tree.digest("/", exclude=["a"])]

    replace(tree.context / "a", "other")

    assert before == [await tree.digest("d/e"), await tree.digest("/", exclude=["a"])]


async def test_selection_by_patterns_counts_what_it_takes(tree: FileOpsHarness) -> None:
    by_parents = await tree.digest("**/c", keeps_parents=True)
    by_wildcard = await tree.digest("d/*")

    replace(tree.context / "d/b", "other")

    assert by_parents == await tree.digest("**/c", keeps_parents=True)
    assert by_wildcard != await tree.digest("d/*")


async def test_missing_path_is_named(tree: FileOpsHarness) -> None:
    with pytest.raises(NoSuchSource, match=r'^"/d/nope": not found$'):
        await tree.digest("d/nope")


async def test_known_files_give_the_digest_that_reading_gives(tree: FileOpsHarness) -> None:
    """After each change: by a process that knows the files, and by one that reads them all."""
    for change in CHANGES.values():
        await tree.digest()
        change(tree.context)
        known = await tree.digest()

        anew = FileOps(tree.root / f"memory-{known[-8:]}")
        part = CopyPart(source=StepFiles("s"), paths=("/",))
        assert known == await anew.digest(FileTree(tree.context), part)


async def test_unchanged_directories_are_not_read_again(tree: FileOpsHarness) -> None:
    """Only the changed directory's entries are looked at: a budget of a few is enough."""
    for number in range(2100):
        (tree.context / "d/e" / f"{number}").write_text(f"{number}")
    wait_for_the_next_tick(tree.context / "d/e")
    await tree.digest()
    replace(tree.context / "d/b", "other")
    [known] = (tree.root / "memory").iterdir()
    root = os.open(tree.context, os.O_RDONLY)

    rules = ["/"], [], False, False
    with pytest.raises(HashBudgetExceeded):
        jobs.digest(root, "", *rules, budget=10)
    found = jobs.digest(root, str(known), *rules, budget=10)

    os.close(root)
    assert found == await tree.digest()


async def test_damaged_memory_is_forgotten(tree: FileOpsHarness) -> None:
    before = await tree.digest()
    [known] = (tree.root / "memory").iterdir()
    known.write_bytes(known.read_bytes()[:-3])

    assert before == await tree.digest()


async def test_memory_of_a_deleted_folder_is_deleted_at_the_start(tree: FileOpsHarness) -> None:
    await tree.digest()
    tree.context.rename(tree.root / "elsewhere")

    FileOps(tree.root / "memory")

    assert [] == list((tree.root / "memory").iterdir())


async def test_owners_count_where_they_are_asked_for(tree: FileOpsHarness) -> None:
    part = CopyPart(source=StepFiles("s"), paths=("/",))

    async def digests() -> list[str]:
        both = [False, True]
        return [
            await tree.files.digest(FileTree(tree.context), part, with_owners=each) for each in both
        ]

    before = await digests()
    os.chown(tree.context / "a", 7, 8)

    assert [True, False] == [
        one == other for one, other in zip(before, await digests(), strict=True)
    ]


def wait_for_the_next_tick(path: Path) -> None:
    """Wait until the kernel's clock shows another time than at a directory's last change."""
    probe = path.parent.parent.parent / "probe"
    changed = path.stat().st_ctime_ns
    while probe.stat().st_ctime_ns < changed + 30_000_000 if probe.exists() else True:
        probe.write_text("")


@pytest.mark.parametrize("size", [(1 << 20) + 1, (24 << 20) + 1])
async def test_large_file_counts_to_its_end_in_little_memory(
    tree: FileOpsHarness, size: int
) -> None:
    """The daemon digests a few large files itself, in as many threads as there are processors."""
    replace(tree.context / "large", "a" * size)
    before = await tree.digest()
    replace(tree.context / "large", "a" * (size - 1) + "b")

    tracemalloc.start()
    try:
        after = await tree.digest()
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert before != after
    assert peak_bytes < 4 << 20
