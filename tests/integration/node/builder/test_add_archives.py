"""ADD of archives: unpacked into the tree, and nowhere else."""

from __future__ import annotations

import asyncio
import bz2
import gzip
import lzma
import os
import tarfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest
import zstandard

from api.errors import InvalidArgument
from engine.builder.plan.steps import RemoteFile
from engine.core.runtime.id_maps import IdMap, IdMaps
from tests.integration.node.builder.fileops_harness import (
    FileOpsHarness,
    listing,
    mode_and_owner,
    write_files,
)
from tests.integration.node.node import wait_until
from tests.integration.node.test_images_unpack import entry, make_tar

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

DIRECTORY, LINK = tarfile.DIRTYPE, tarfile.SYMTYPE
COMPRESSORS: dict[str, Callable[[bytes], bytes]] = {
    "plain": bytes,
    "gzip": gzip.compress,
    "bzip2": bz2.compress,
    "xz": lzma.compress,
    "zstd": zstandard.compress,
}


@pytest.fixture
def tree(tmp_path: Path) -> FileOpsHarness:
    """Lend an empty context and a tree."""
    return FileOpsHarness(tmp_path)


@pytest.mark.parametrize("kind", COMPRESSORS)
@pytest.mark.parametrize("below", [True, False])
async def test_archive_is_unpacked_whatever_its_name(
    tree: FileOpsHarness, kind: str, below: bool
) -> None:
    content = make_tar(entry("d", DIRECTORY, mode=0o750, uid=7, gid=8), (entry("d/x"), b"x"))
    (tree.context / "some").write_bytes(COMPRESSORS[kind](content))

    await tree.copy("some", "/new/", unpack=None, below=below)

    assert {"d": "/", "d/x": "x"} == listing(tree.upper / "new")
    assert ("750", 7, 8) == mode_and_owner(tree.upper / "new/d")
    assert ["upper"] == os.listdir(tree.root / "step")


async def test_archive_meets_what_is_below(tree: FileOpsHarness) -> None:
    """Links in the tree are followed for parents; a file may take a directory's place."""
    write_files(
        tree.below, {"usr/lib/old": "old", "lib": "->usr/lib", "d/deep/er/x": "x", "d/y": "y"}
    )
    content = make_tar((entry("lib/new"), b"n"), (entry("d"), b"file"))
    (tree.context / "a.tar").write_bytes(content)

    await tree.copy("a.tar", "/", unpack=None)

    with tree.merged() as root:
        assert {"old": "old", "new": "n"} == listing(root / "usr/lib")
        assert "->usr/lib" == listing(root)["lib"]
        assert "file" == (root / "d").read_text()


async def test_later_source_finds_what_an_archive_replaced(tree: FileOpsHarness) -> None:
    write_files(tree.below, {"d/deep/x": "x"})
    (tree.context / "1.tar").write_bytes(make_tar(entry("d", LINK, linkname="e")))
    write_files(tree.context, {"2/d/y": "y"})

    with pytest.raises(InvalidArgument, match="cannot copy to non-directory: /d"):
        await tree.copy("1.tar", "2", "/", unpack=None)


async def test_owner_is_that_of_all_entries(tree: FileOpsHarness) -> None:
    (tree.context / "a.tar").write_bytes(make_tar(entry("x", uid=7, gid=8)))
    ids = IdMap(((0, 100_000, 65_536),))

    await tree.copy("a.tar", "/own", unpack=None)
    await tree.copy("a.tar", "/given", unpack=None, owner="web")
    tree.ids = IdMaps(ids, ids)
    await tree.copy("a.tar", "/mapped", unpack=None)
    await tree.copy("a.tar", "/both", unpack=None, owner="web")

    found = [
        mode_and_owner(tree.upper / name / "x")[1:] for name in ("own", "given", "mapped", "both")
    ]
    assert [(7, 8), (33, 44), (100_007, 100_008), (100_033, 100_044)] == found


async def test_what_is_no_archive_is_copied(tree: FileOpsHarness) -> None:
    write_files(tree.context, {"text": "text", "empty": ""})
    (tree.context / "text.gz").write_bytes(gzip.compress(b"text"))
    (tree.context / "none.tar").write_bytes(bytes(1024))

    await tree.copy("text", "empty", "text.gz", "none.tar", "/d/", unpack=None)

    assert ["empty", "none.tar", "text", "text.gz"] == sorted(os.listdir(tree.upper / "d"))


async def test_downloaded_archive_is_unpacked_only_if_asked_for(tree: FileOpsHarness) -> None:
    (tree.context / "a.tar").write_bytes(make_tar(entry("x")))
    remote = RemoteFile("http://127.0.0.1/a.tar")

    await tree.copy("a.tar", "/kept", unpack=None, source=remote)
    await tree.copy("a.tar", "/unpacked", unpack=True, source=remote)
    await tree.copy("a.tar", "/local", unpack=False)

    assert (tree.upper / "kept").is_file()
    assert (tree.upper / "unpacked/x").is_file()
    assert (tree.upper / "local").is_file()


async def test_nothing_leads_out_of_the_tree(tree: FileOpsHarness) -> None:
    outside = tree.root / "outside"
    outside.mkdir()
    (tree.context / "up.tar").write_bytes(make_tar(entry("../../x")))
    link = entry("way", LINK, linkname=str(outside))
    (tree.context / "way.tar").write_bytes(make_tar(link, entry("way/x")))

    for name, words in (("up.tar", "outside"), ("way.tar", "way/x: No such file")):
        with pytest.raises(InvalidArgument, match=words):
            await tree.copy(name, "/", unpack=None)

    assert [] == os.listdir(outside)


async def test_damaged_archive_is_an_error(tree: FileOpsHarness) -> None:
    content = make_tar((entry("x"), os.urandom(3 << 20)))
    (tree.context / "a.tar.gz").write_bytes(gzip.compress(content)[: 2 << 20])

    with pytest.raises(InvalidArgument, match="cannot unpack"):
        await tree.copy("a.tar.gz", "/", unpack=None)

    assert ["upper"] == os.listdir(tree.root / "step")


async def test_cancelled_copy_ends_its_process_and_leaves_no_scratch(tree: FileOpsHarness) -> None:
    """The archive has more zeros than any disk: it ends only because nobody waits any more."""
    head = make_tar(entry("endless"))[:512]
    header = tarfile.TarInfo.frombuf(head, "utf-8", "strict")
    header.size = 1 << 50
    zeros = gzip.compress(bytes(1 << 20))
    with (tree.context / "a.tar.gz").open("wb") as file:
        file.write(gzip.compress(header.tobuf(tarfile.GNU_FORMAT)) + zeros * 20_000)
    copying = asyncio.create_task(tree.copy("a.tar.gz", "/", unpack=None))
    while not (tree.upper / "endless").exists():
        await asyncio.sleep(0)
        assert not copying.done()

    copying.cancel()
    with pytest.raises(asyncio.CancelledError):
        await copying

    assert ["upper"] == os.listdir(tree.root / "step")
    wait_until(lambda: not users_of(tree.context / "a.tar.gz"), "the processes to end")


def users_of(path: Path) -> list[str]:
    """Return the processes that have a file open."""
    found = []
    for directory in Path("/proc").glob("[0-9]*/fd"):
        with suppress(OSError):
            if any(os.readlink(each) == str(path) for each in directory.iterdir()):
                found.append(directory.parent.name)
    return found
