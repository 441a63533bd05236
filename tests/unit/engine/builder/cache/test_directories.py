"""Directories of `--mount=type=cache`: whose they are, and when they go."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from engine.builder.cache.directories import CacheDirectories
from engine.builder.mounts import FileAccess
from tests.fakes.clock import FakeClock
from tests.fakes.records import FakeRecords


class Disk:
    """Names of directories, as the port for mounts has them."""

    def __init__(self) -> None:
        self.names: set[str] = set()

    async def create_cache_dir(self, name: str, _access: FileAccess) -> Path:
        self.names.add(name)
        return Path(name)

    def cache_dir(self, name: str) -> Path:
        return Path(name)

    async def cache_dir_usage(self, _name: str) -> int:
        return 7

    async def remove_cache_dir(self, name: str) -> None:
        self.names.discard(name)

    async def list_cache_dirs(self) -> set[str]:
        return set(self.names)


class Bed:
    """Cache directories on a disk that outlives them."""

    def __init__(self) -> None:
        self.disk, self.records = Disk(), FakeRecords()
        self.folders = CacheDirectories(self.records, self.disk, FakeClock())

    async def lend(self, stack: AsyncExitStack, sharing: str = "shared") -> Path:
        """Lend the directory "c" until the stack is left."""
        return await stack.enter_async_context(self.folders.lend("c", sharing, FileAccess()))


async def test_shared_ones_have_many_users_and_stay() -> None:
    bed = Bed()
    async with AsyncExitStack() as stack:
        one, other = await bed.lend(stack), await bed.lend(stack)
    async with AsyncExitStack() as stack:
        later = await bed.lend(stack)

    assert one == other == later
    assert [3] == [each.uses for each in bed.folders.all()]


async def test_a_private_one_is_made_for_each_user_at_a_time() -> None:
    bed = Bed()
    async with AsyncExitStack() as stack:
        one, other = await bed.lend(stack, "private"), await bed.lend(stack, "private")
    async with AsyncExitStack() as stack:
        later = await bed.lend(stack, "private")

    assert one != other
    assert later in {one, other}


async def test_a_locked_one_is_waited_for() -> None:
    bed = Bed()
    async with AsyncExitStack() as stack, AsyncExitStack() as late:
        one = await bed.lend(stack, "locked")
        waiting = asyncio.create_task(bed.lend(late, "locked"))
        for _ in range(20):
            await asyncio.sleep(0)
        assert not waiting.done()

        await stack.aclose()

        assert one == await waiting


async def test_a_retired_one_goes_with_its_last_user() -> None:
    bed = Bed()
    async with AsyncExitStack() as stack:
        old = await bed.lend(stack)
        await bed.folders.retire("c")
        async with AsyncExitStack() as later:
            assert old != await bed.lend(later)
        assert 2 == len(bed.disk.names)

    assert str(old) not in bed.disk.names


async def test_one_that_could_not_be_filled_is_not_kept() -> None:
    bed = Bed()

    async def fill(_folder: Path) -> None:
        raise OSError("disk full")

    with pytest.raises(OSError, match="disk full"):
        async with bed.folders.lend("c", "shared", FileAccess(), fill):
            pass

    assert (set(), []) == (bed.disk.names, bed.folders.all())


async def test_records_and_disk_are_brought_together_at_the_start() -> None:
    bed = Bed()
    async with AsyncExitStack() as stack:
        kept = await bed.lend(stack)
        lost = await bed.lend(stack, "private")
    bed.disk.names.remove(str(lost))
    bed.disk.names.add("stray")

    again = CacheDirectories(bed.records, bed.disk, FakeClock())
    await again.load()

    assert [str(kept)] == [each.name for each in again.all()]
    assert {str(kept)} == bed.disk.names


async def test_sizes_are_taken_when_asked_for() -> None:
    bed = Bed()
    async with AsyncExitStack() as stack:
        await bed.lend(stack)

    assert [0] == [each.size for each in bed.folders.all()]
    assert [7] == [each.size for each in await bed.folders.measured()]


@pytest.mark.parametrize("exists", [True, False])
async def test_prune_never_deletes_a_directory_that_is_being_lent(exists: bool) -> None:
    bed = Bed()
    apply = bed.records.apply

    async def slow_apply(changes) -> None:
        await asyncio.sleep(0)
        await apply(changes)

    async def prune() -> None:
        await bed.folders.drop([each.name for each in bed.folders.all()])

    bed.records.apply = slow_apply
    async with AsyncExitStack() as stack:
        if exists:
            await bed.lend(stack)
    async with AsyncExitStack() as stack:
        _, lent, _ = await asyncio.gather(prune(), bed.lend(stack), prune())

        assert lent.name in bed.disk.names
