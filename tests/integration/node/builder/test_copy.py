"""COPY as the Dockerfile reference specifies it, on real files, layers and mounts."""

from __future__ import annotations

import os
import shutil
import socket
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine.builder.dockerfile.errors import NoSuchSource
from engine.builder.fileops.core.chown import LinkRequiresNumericOwner
from engine.core.id_maps import IdMap, IdMaps
from engine.runtime.core.users import NoSuchUser
from skep.api.errors import InvalidArgument
from tests.integration.node.builder.fileops_harness import (
    FileOpsHarness,
    mode_and_owner,
    read_files,
    write_files,
)

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

SOURCES = {
    "a.txt": "a", "b.txt": "b", "c.md": "c", "link": "->a.txt", "out": "->/etc/passwd",
    "dir/x": "x", "dir/deep/y": "y", "dir/empty": None, "other/x": "other",
}  # fmt: skip


@pytest.fixture
def fileops(tmp_path: Path) -> FileOpsHarness:
    """Return a harness with files in its context and users in its lower directory."""
    harness = FileOpsHarness(tmp_path)
    write_files(harness.context, SOURCES)
    return harness


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("a.txt", "/new"), {"new": "a"}),
        (("a.txt", "/new/"), {"new": "/", "new/a.txt": "a"}),
        (("a.txt", "/d/e/f"), {"d": "/", "d/e": "/", "d/e/f": "a"}),
        (("a.txt", "b.txt", "/d/"), {"d": "/", "d/a.txt": "a", "d/b.txt": "b"}),
        (("*.txt", "/d/"), {"d": "/", "d/a.txt": "a", "d/b.txt": "b"}),
        (("?.md", "/d/"), {"d": "/", "d/c.md": "c"}),
        (("*/x", "/d/"), {"d": "/", "d/x": "other"}),
        (("nothing*", "/d/"), {}),
        (("dir/deep", "/d"), {"d": "/", "d/y": "y"}),
        (("dir/", "/d/"), {"d": "/", "d/x": "x", "d/deep": "/", "d/deep/y": "y", "d/empty": "/"}),
        (("link", "/copied"), {"copied": "a"}),
        (("../a.txt", "/new"), {"new": "a"}),
    ],
)
async def test_sources_and_destinations_follow_the_dockerfile_reference(
    fileops: FileOpsHarness, arguments: tuple[str, ...], expected: dict[str, str]
) -> None:
    await fileops.copy(*arguments)

    assert read_files(fileops.upper) == expected


async def test_copy_into_an_existing_directory_keeps_its_mode_and_mtime(
    fileops: FileOpsHarness,
) -> None:
    write_files(fileops.lower, {"tmp/old": "old"})
    (fileops.lower / "tmp").chmod(0o1777)
    os.utime(fileops.lower / "tmp", (5, 6))

    await fileops.copy("a.txt", "/tmp")

    assert mode_and_owner(fileops.upper / "tmp") == ("1777", 0, 0)
    assert (fileops.upper / "tmp").stat().st_mtime == 6
    with fileops.merged() as root:
        assert read_files(root / "tmp") == {"old": "old", "a.txt": "a"}


async def test_existing_directory_gets_the_mtime_of_the_copied_directory(
    fileops: FileOpsHarness,
) -> None:
    write_files(fileops.lower, {"d/old": "old"})
    os.utime(fileops.lower / "d", (5, 6))
    os.utime(fileops.context / "dir", (7, 8))

    await fileops.copy("dir", "/d")

    assert (fileops.upper / "d").stat().st_mtime == 8


@pytest.mark.parametrize(("chown", "group"), [("", 33), ("5", 5)])
async def test_new_directories_inherit_the_group_of_a_setgid_parent(
    fileops: FileOpsHarness, chown: str, group: int
) -> None:
    write_files(fileops.lower, {"shared": None})
    os.chown(fileops.lower / "shared", 0, 33)
    (fileops.lower / "shared").chmod(0o2770)

    await fileops.copy("dir", "/shared/new/deep", owner=chown)

    for path in ("shared/new", "shared/new/deep"):
        assert ("2755", int(chown or 0), group) == mode_and_owner(fileops.upper / path)


async def test_directories_are_merged_and_files_replaced(fileops: FileOpsHarness) -> None:
    write_files(fileops.lower, {"d/x": "old", "d/deep/z": "z", "d/deep/y": "old"})

    await fileops.copy("dir", "/d")

    with fileops.merged() as root:
        assert read_files(root / "d") == {
            "x": "x",
            "deep": "/",
            "deep/y": "y",
            "deep/z": "z",
            "empty": "/",
        }


async def test_symlink_in_the_destination_is_resolved_inside_the_rootfs(
    fileops: FileOpsHarness,
) -> None:
    write_files(fileops.lower, {"usr/lib/old": "old", "lib": "->/usr/lib", "up": "->../../../usr"})

    await fileops.copy("a.txt", "/lib/")
    await fileops.copy("b.txt", "/up/new/b")

    assert read_files(fileops.upper / "usr/lib") == {"a.txt": "a"}
    assert (fileops.upper / "usr/new/b").read_text() == "b"
    assert not (fileops.upper / "lib").exists()


async def test_copy_link_does_not_follow_symlinks_of_lower_layers(fileops: FileOpsHarness) -> None:
    write_files(fileops.lower, {"usr/lib/old": "old", "lib": "->/usr/lib"})

    await fileops.copy("a.txt", "/lib/", is_link=True)

    assert read_files(fileops.upper) == {"lib": "/", "lib/a.txt": "a"}


async def test_source_symlink_is_resolved_inside_the_context(fileops: FileOpsHarness) -> None:
    write_files(fileops.context, {"etc/passwd": "mine"})

    await fileops.copy("out", "/copied")

    assert (fileops.upper / "copied").read_text() == "mine"


async def test_symlinks_in_a_copied_directory_are_preserved(fileops: FileOpsHarness) -> None:
    await fileops.copy(".", "/all")

    assert read_files(fileops.upper / "all")["out"] == "->/etc/passwd"


@pytest.mark.parametrize("shared", [True, False])
async def test_missing_source_is_reported(fileops: FileOpsHarness, shared: bool) -> None:
    with pytest.raises(NoSuchSource, match=r'^"/nope": not found$'):
        await fileops.copy("nope", "/", shared=shared)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("dir", "/etc/passwd"), "cannot copy to non-directory: /etc/passwd"),
        (("a.txt", "/etc/passwd/"), "cannot copy to non-directory: /etc/passwd"),
        (("a.txt", "/etc/passwd/x/y"), "/etc/passwd: not a directory"),
        (("other", "/has"), "cannot replace to directory /has/x with file"),
        (("[", "/"), "syntax error in pattern"),
    ],
)
async def test_file_and_directory_do_not_replace_one_another(
    fileops: FileOpsHarness, arguments: tuple[str, ...], message: str
) -> None:
    write_files(fileops.lower, {"has/x/y": "y"})

    with pytest.raises(InvalidArgument, match=message.replace("[", r"\[")):
        await fileops.copy(*arguments)


@pytest.mark.parametrize(
    ("spec", "owner"), [("web", (33, 44)), ("web:staff", (33, 50)), ("7", (7, 7)), ("7:8", (7, 8))]
)
async def test_chown_applies_to_all_new_files_and_directories(
    fileops: FileOpsHarness, spec: str, owner: tuple[int, int]
) -> None:
    await fileops.copy("dir", "/new/place", owner=spec)

    for name in ("new", "new/place", "new/place/x", "new/place/deep/y"):
        assert owner == mode_and_owner(fileops.upper / name)[1:]
    assert mode_and_owner(fileops.context / "dir/x")[1:] == (0, 0)


async def test_unknown_owner_is_refused(fileops: FileOpsHarness) -> None:
    with pytest.raises(NoSuchUser):
        await fileops.copy("a.txt", "/new", owner="nobody")
    with pytest.raises(LinkRequiresNumericOwner):
        await fileops.copy("a.txt", "/new", owner="web", is_link=True)


async def test_chmod_applies_to_files_and_subdirectories(fileops: FileOpsHarness) -> None:
    await fileops.copy("dir", "/octal", mode="700")
    await fileops.copy("dir", "/letters", mode="u=rwX,go=")

    modes = [mode_and_owner(fileops.upper / name)[0] for name in ("octal", "octal/x", "octal/deep")]
    assert modes == ["755", "700", "700"]
    assert mode_and_owner(fileops.upper / "letters/x")[0] == "600"
    assert mode_and_owner(fileops.upper / "letters/deep")[0] == "700"


async def test_setuid_bit_mtime_and_xattrs_are_preserved(fileops: FileOpsHarness) -> None:
    binary = fileops.context / "program"
    binary.write_bytes(b"#!")
    binary.chmod(0o4755)
    capability = bytes.fromhex("0100000200040000000000000000000000000000")
    os.setxattr(binary, "security.capability", capability)
    os.setxattr(binary, "user.note", b"kept")
    os.utime(binary, ns=(1_000_000_001, 2_000_000_002))

    for name, shared in (("linked", True), ("copied", False)):
        await fileops.copy("program", f"/{name}", shared=shared)

        copy = fileops.upper / name
        assert mode_and_owner(copy) == ("4755", 0, 0)
        assert copy.stat().st_mtime_ns == 2_000_000_002
        assert capability == os.getxattr(copy, "security.capability")
        assert os.getxattr(copy, "user.note") == b"kept"


async def test_files_are_hard_linked_only_if_immutable_and_unmodified(
    fileops: FileOpsHarness,
) -> None:
    await fileops.copy("a.txt", "/linked")
    await fileops.copy("a.txt", "/copied", shared=False)
    await fileops.copy("a.txt", "/owned", owner="7")

    inodes = [(fileops.upper / name).stat().st_ino for name in ("linked", "copied", "owned")]
    assert [inode == (fileops.context / "a.txt").stat().st_ino for inode in inodes] == [
        True,
        False,
        False,
    ]


@pytest.mark.parametrize("shared", [True, False])
async def test_hard_links_are_preserved(fileops: FileOpsHarness, shared: bool) -> None:
    os.link(fileops.context / "dir/x", fileops.context / "dir/deep/same")

    await fileops.copy("dir", "/d", shared=shared)

    first, other = fileops.upper / "d/x", fileops.upper / "d/deep/same"
    assert first.stat().st_ino == other.stat().st_ino


async def test_sparse_files_stay_sparse(fileops: FileOpsHarness) -> None:
    with (fileops.context / "sparse").open("wb") as file:
        file.write(b"head")
        file.truncate(64 << 20)

    await fileops.copy("sparse", "/sparse", shared=False)

    status = (fileops.upper / "sparse").stat()
    assert status.st_size == 64 << 20
    assert status.st_blocks * 512 < 1 << 20


async def test_fifos_are_copied_and_sockets_skipped(fileops: FileOpsHarness) -> None:
    os.mkfifo(fileops.context / "other/pipe")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(fileops.context / "other/socket"))

        await fileops.copy("other", "/d", shared=False)

    assert stat.S_ISFIFO((fileops.upper / "d/pipe").lstat().st_mode)
    assert not (fileops.upper / "d/socket").exists()


async def test_whiteout_device_is_refused(fileops: FileOpsHarness) -> None:
    os.mknod(fileops.context / "other/hidden", stat.S_IFCHR | 0o600, os.makedev(0, 0))

    with pytest.raises(InvalidArgument, match="device 0:0"):
        await fileops.copy("other", "/d")


@pytest.mark.parametrize(
    ("exclude", "expected"),
    [
        (("x",), {"deep", "deep/y", "empty"}),
        (("deep",), {"x", "empty"}),
        (("deep", "!deep/y"), {"x", "empty", "deep", "deep/y"}),
        (("**/y", "empty"), {"x", "deep"}),
    ],
)
async def test_exclude_skips_matching_files(
    fileops: FileOpsHarness, exclude: tuple[str, ...], expected: set[str]
) -> None:
    await fileops.copy("dir", "/d", exclude=exclude)

    assert set(read_files(fileops.upper / "d")) == expected


async def test_exclude_also_filters_wildcard_matches(fileops: FileOpsHarness) -> None:
    await fileops.copy("*.*", "/d/", exclude=("*.txt",))

    assert read_files(fileops.upper / "d") == {"c.md": "c"}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (("./dir/x", "a.txt", "/d/"), {"dir", "dir/x", "a.txt"}),
        (("dir/./deep/y", "/d"), {"deep", "deep/y"}),
        (("*/x", "/d/"), {"dir", "dir/x", "other", "other/x"}),
        (("dir/**/y", "/d/"), {"dir", "dir/deep", "dir/deep/y"}),
        (("dir/deep", "/d/"), {"dir", "dir/deep", "dir/deep/y"}),
    ],
)
async def test_parents_flag_keeps_directories_after_the_pivot(
    fileops: FileOpsHarness, arguments: tuple[str, ...], expected: set[str]
) -> None:
    await fileops.copy(*arguments, keeps_parents=True)

    assert set(read_files(fileops.upper / "d")) == expected


async def test_missing_source_with_parents_flag_is_reported(fileops: FileOpsHarness) -> None:
    with pytest.raises(NoSuchSource, match="/dir/nope"):
        await fileops.copy("dir/./nope", "/d/", keeps_parents=True)


async def test_owners_are_mapped_into_the_user_namespace(fileops: FileOpsHarness) -> None:
    ids = IdMap(((0, 100_000, 65_536),))
    fileops.ids = IdMaps(ids, ids)
    os.chown(fileops.context / "dir/x", 100_007, 100_008)  # like the files of another stage

    await fileops.copy("dir", "/new")
    await fileops.copy("a.txt", "/owned", owner="web")

    assert mode_and_owner(fileops.upper / "new/deep/y")[1:] == (100_000, 100_000)
    assert mode_and_owner(fileops.upper / "new/x")[1:] == (100_007, 100_008)
    assert mode_and_owner(fileops.upper / "owned")[1:] == (100_033, 100_044)


async def test_large_copy_runs_in_a_child_process(fileops: FileOpsHarness) -> None:
    for number in range(2100):
        (fileops.context / "other" / f"{number}").write_text(f"{number}")
    (fileops.context / "other/x").chmod(0o640)

    await fileops.copy("other", "/d", exclude=("3*",), owner="web")

    assert {f"{n}" for n in range(2100) if f"{n}"[0] != "3"} | {"x"} == set(
        read_files(fileops.upper / "d")
    )
    assert mode_and_owner(fileops.upper / "d/x") == ("640", 33, 44)
    with pytest.raises(InvalidArgument, match="cannot copy to non-directory: /etc/passwd"):
        await fileops.copy("other", "/etc/passwd")
    assert os.listdir(fileops.root / "step") == ["upper"]


@pytest.fixture
def xfs(tmp_path: Path) -> Iterator[Path]:
    """Mount an empty XFS file system."""
    if shutil.which("mkfs.xfs") is None:
        pytest.skip("needs xfsprogs")
    disk, root = tmp_path / "disk", tmp_path / "root"
    root.mkdir()
    with disk.open("wb") as file:
        file.truncate(400 << 20)
    subprocess.run(["mkfs.xfs", "-q", str(disk)], check=True)
    subprocess.run(["mount", "-o", "loop", str(disk), str(root)], check=True)
    try:
        yield root
    finally:
        subprocess.run(["umount", str(root)], check=True)


async def test_large_file_is_reflinked_where_supported(xfs: Path) -> None:
    """A different owner rules out a hard link, but the copy still takes no space."""
    fileops = FileOpsHarness(xfs)
    (fileops.context / "large").write_bytes(os.urandom(64 << 20))
    os.sync()
    before = shutil.disk_usage(xfs).used

    await fileops.copy("large", "/large", owner="7")
    os.sync()

    assert (fileops.context / "large").read_bytes() == (fileops.upper / "large").read_bytes()
    assert shutil.disk_usage(xfs).used < before + (8 << 20)
