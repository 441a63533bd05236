"""ADD of archives: they are unpacked into the layer, and never outside it."""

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

from engine.builder.plan.steps import RemoteFile
from engine.core.id_maps import IdMap, IdMaps
from skep.api.errors import InvalidArgument
from tests.integration.node.builder.fileops_harness import (
    FileOpsHarness,
    mode_and_owner,
    read_files,
    write_files,
)
from tests.integration.node.layers import entry, make_tar
from tests.support.waiting import wait_until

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
def fileops(tmp_path: Path) -> FileOpsHarness:
    """Return a harness with an empty context."""
    return FileOpsHarness(tmp_path)


@pytest.mark.parametrize("kind", COMPRESSORS)
@pytest.mark.parametrize("lower", [True, False])
async def test_archive_is_detected_by_content_not_by_name(
    fileops: FileOpsHarness, kind: str, lower: bool
) -> None:
    content = make_tar(entry("d", DIRECTORY, mode=0o750, uid=7, gid=8), (entry("d/x"), b"x"))
    (fileops.context / "some").write_bytes(COMPRESSORS[kind](content))

    await fileops.copy("some", "/new/", unpack=None, lower=lower)

    assert read_files(fileops.upper / "new") == {"d": "/", "d/x": "x"}
    assert mode_and_owner(fileops.upper / "new/d") == ("750", 7, 8)
    assert os.listdir(fileops.root / "step") == ["upper"]


async def test_archive_is_merged_with_lower_layers(fileops: FileOpsHarness) -> None:
    """Symlinks are followed in parent paths, and a file may replace a directory."""
    write_files(
        fileops.lower, {"usr/lib/old": "old", "lib": "->usr/lib", "d/deep/er/x": "x", "d/y": "y"}
    )
    content = make_tar((entry("lib/new"), b"n"), (entry("d"), b"file"))
    (fileops.context / "a.tar").write_bytes(content)

    await fileops.copy("a.tar", "/", unpack=None)

    with fileops.merged() as root:
        assert read_files(root / "usr/lib") == {"old": "old", "new": "n"}
        assert read_files(root)["lib"] == "->usr/lib"
        assert (root / "d").read_text() == "file"


async def test_later_source_sees_a_directory_that_an_archive_replaced(
    fileops: FileOpsHarness,
) -> None:
    write_files(fileops.lower, {"d/deep/x": "x"})
    (fileops.context / "1.tar").write_bytes(make_tar(entry("d", LINK, linkname="e")))
    write_files(fileops.context, {"2/d/y": "y"})

    with pytest.raises(InvalidArgument, match="cannot copy to non-directory: /d"):
        await fileops.copy("1.tar", "2", "/", unpack=None)


async def test_chown_and_userns_remap_apply_to_all_archive_entries(fileops: FileOpsHarness) -> None:
    (fileops.context / "a.tar").write_bytes(make_tar(entry("x", uid=7, gid=8)))
    ids = IdMap(((0, 100_000, 65_536),))

    await fileops.copy("a.tar", "/own", unpack=None)
    await fileops.copy("a.tar", "/given", unpack=None, owner="web")
    fileops.ids = IdMaps(ids, ids)
    await fileops.copy("a.tar", "/mapped", unpack=None)
    await fileops.copy("a.tar", "/both", unpack=None, owner="web")

    owners = [
        mode_and_owner(fileops.upper / name / "x")[1:]
        for name in ("own", "given", "mapped", "both")
    ]
    assert owners == [(7, 8), (33, 44), (100_007, 100_008), (100_033, 100_044)]


async def test_file_that_is_not_an_archive_is_copied(fileops: FileOpsHarness) -> None:
    write_files(fileops.context, {"text": "text", "empty": ""})
    (fileops.context / "text.gz").write_bytes(gzip.compress(b"text"))
    (fileops.context / "none.tar").write_bytes(bytes(1024))

    await fileops.copy("text", "empty", "text.gz", "none.tar", "/d/", unpack=None)

    assert sorted(os.listdir(fileops.upper / "d")) == ["empty", "none.tar", "text", "text.gz"]


async def test_remote_archive_is_unpacked_only_on_request(fileops: FileOpsHarness) -> None:
    (fileops.context / "a.tar").write_bytes(make_tar(entry("x")))
    remote = RemoteFile("http://127.0.0.1/a.tar")

    await fileops.copy("a.tar", "/kept", unpack=None, source=remote)
    await fileops.copy("a.tar", "/unpacked", unpack=True, source=remote)
    await fileops.copy("a.tar", "/local", unpack=False)

    assert (fileops.upper / "kept").is_file()
    assert (fileops.upper / "unpacked/x").is_file()
    assert (fileops.upper / "local").is_file()


async def test_archive_cannot_escape_the_layer(fileops: FileOpsHarness) -> None:
    outside = fileops.root / "outside"
    outside.mkdir()
    (fileops.context / "up.tar").write_bytes(make_tar(entry("../../x")))
    link = entry("way", LINK, linkname=str(outside))
    (fileops.context / "way.tar").write_bytes(make_tar(link, entry("way/x")))

    for name, message in (("up.tar", "outside"), ("way.tar", "way/x: No such file")):
        with pytest.raises(InvalidArgument, match=message):
            await fileops.copy(name, "/", unpack=None)

    assert os.listdir(outside) == []


async def test_damaged_archive_is_an_error(fileops: FileOpsHarness) -> None:
    content = make_tar((entry("x"), os.urandom(3 << 20)))
    (fileops.context / "a.tar.gz").write_bytes(gzip.compress(content)[: 2 << 20])

    with pytest.raises(InvalidArgument, match="cannot unpack"):
        await fileops.copy("a.tar.gz", "/", unpack=None)

    assert os.listdir(fileops.root / "step") == ["upper"]


async def test_cancelled_add_stops_its_process_and_leaves_no_temporary_files(
    fileops: FileOpsHarness,
) -> None:
    """The archive is larger than any disk, so only cancellation can stop the unpacking."""
    head = make_tar(entry("endless"))[:512]
    header = tarfile.TarInfo.frombuf(head, "utf-8", "strict")
    header.size = 1 << 50
    zeros = gzip.compress(bytes(1 << 20))
    with (fileops.context / "a.tar.gz").open("wb") as file:
        file.write(gzip.compress(header.tobuf(tarfile.GNU_FORMAT)) + zeros * 20_000)
    copy_task = asyncio.create_task(fileops.copy("a.tar.gz", "/", unpack=None))
    while not (fileops.upper / "endless").exists():
        await asyncio.sleep(0)
        assert not copy_task.done()

    copy_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await copy_task

    assert os.listdir(fileops.root / "step") == ["upper"]
    wait_until(
        lambda: not find_pids_with_open_file(fileops.context / "a.tar.gz"), "the processes to exit"
    )


def find_pids_with_open_file(path: Path) -> list[str]:
    """Return the processes that have a file open."""
    pids = []
    for directory in Path("/proc").glob("[0-9]*/fd"):
        with suppress(OSError):
            if any(os.readlink(link) == str(path) for link in directory.iterdir()):
                pids.append(directory.parent.name)
    return pids
