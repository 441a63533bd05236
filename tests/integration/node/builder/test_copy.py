"""COPY as the Dockerfile reference says it, on real files, layers and mounts."""

from __future__ import annotations

import os
import shutil
import socket
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from api.errors import InvalidArgument
from engine.builder.dockerfile.errors import NoSuchSource
from engine.builder.fileops.core.chown import NamedOwnerWithLink
from engine.core.runtime.id_maps import IdMap, IdMaps
from engine.core.runtime.users import NoSuchUser
from tests.integration.node.builder.fileops_harness import (
    FileOpsHarness,
    listing,
    mode_and_owner,
    write_files,
)

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

SOURCES = {
    "a.txt": "a", "b.txt": "b", "c.md": "c", "link": "->a.txt", "out": "->/etc/passwd",
    "dir/x": "x", "dir/deep/y": "y", "dir/empty": None, "other/x": "other",
}  # fmt: skip


@pytest.fixture
def tree(tmp_path: Path) -> FileOpsHarness:
    """Lend a context with some files, and a tree that has accounts."""
    made = FileOpsHarness(tmp_path)
    write_files(made.context, SOURCES)
    return made


@pytest.mark.parametrize(
    ("words", "expected"),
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
async def test_sources_go_where_the_reference_says(
    tree: FileOpsHarness, words: tuple[str, ...], expected: dict[str, str]
) -> None:
    await tree.copy(*words)

    assert expected == listing(tree.upper)


async def test_existing_directory_takes_a_file_and_keeps_its_looks(tree: FileOpsHarness) -> None:
    write_files(tree.below, {"tmp/old": "old"})
    (tree.below / "tmp").chmod(0o1777)
    os.utime(tree.below / "tmp", (5, 6))

    await tree.copy("a.txt", "/tmp")

    assert ("1777", 0, 0) == mode_and_owner(tree.upper / "tmp")
    assert 6 == (tree.upper / "tmp").stat().st_mtime
    with tree.merged() as root:
        assert {"old": "old", "a.txt": "a"} == listing(root / "tmp")


async def test_existing_directory_gets_the_time_of_the_one_copied_into_it(
    tree: FileOpsHarness,
) -> None:
    write_files(tree.below, {"d/old": "old"})
    os.utime(tree.below / "d", (5, 6))
    os.utime(tree.context / "dir", (7, 8))

    await tree.copy("dir", "/d")

    assert 8 == (tree.upper / "d").stat().st_mtime


@pytest.mark.parametrize(("chown", "group"), [("", 33), ("5", 5)])
async def test_new_directories_take_the_group_that_one_above_passes_on(
    tree: FileOpsHarness, chown: str, group: int
) -> None:
    write_files(tree.below, {"shared": None})
    os.chown(tree.below / "shared", 0, 33)
    (tree.below / "shared").chmod(0o2770)

    await tree.copy("dir", "/shared/new/deep", owner=chown)

    for path in ("shared/new", "shared/new/deep"):
        assert ("2755", int(chown or 0), group) == mode_and_owner(tree.upper / path)


async def test_directories_are_merged_and_files_replaced(tree: FileOpsHarness) -> None:
    write_files(tree.below, {"d/x": "old", "d/deep/z": "z", "d/deep/y": "old"})

    await tree.copy("dir", "/d")

    with tree.merged() as root:
        assert {"x": "x", "deep": "/", "deep/y": "y", "deep/z": "z", "empty": "/"} == listing(
            root / "d"
        )


async def test_link_in_the_destination_is_followed_inside_the_tree(tree: FileOpsHarness) -> None:
    write_files(tree.below, {"usr/lib/old": "old", "lib": "->/usr/lib", "up": "->../../../usr"})

    await tree.copy("a.txt", "/lib/")
    await tree.copy("b.txt", "/up/new/b")

    assert {"a.txt": "a"} == listing(tree.upper / "usr/lib")
    assert "b" == (tree.upper / "usr/new/b").read_text()
    assert not (tree.upper / "lib").exists()


async def test_linked_copy_follows_no_link_of_the_tree(tree: FileOpsHarness) -> None:
    write_files(tree.below, {"usr/lib/old": "old", "lib": "->/usr/lib"})

    await tree.copy("a.txt", "/lib/", is_link=True)

    assert {"lib": "/", "lib/a.txt": "a"} == listing(tree.upper)


async def test_link_of_a_source_leads_into_its_own_tree(tree: FileOpsHarness) -> None:
    write_files(tree.context, {"etc/passwd": "mine"})

    await tree.copy("out", "/copied")

    assert "mine" == (tree.upper / "copied").read_text()


async def test_links_in_a_copied_directory_stay_links(tree: FileOpsHarness) -> None:
    await tree.copy(".", "/all")

    assert "->/etc/passwd" == listing(tree.upper / "all")["out"]


@pytest.mark.parametrize("shared", [True, False])
async def test_missing_source_is_named(tree: FileOpsHarness, shared: bool) -> None:
    with pytest.raises(NoSuchSource, match=r'^"/nope": not found$'):
        await tree.copy("nope", "/", shared=shared)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("dir", "/etc/passwd"), "cannot copy to non-directory: /etc/passwd"),
        (("a.txt", "/etc/passwd/"), "cannot copy to non-directory: /etc/passwd"),
        (("a.txt", "/etc/passwd/x/y"), "/etc/passwd: not a directory"),
        (("other", "/has"), "cannot replace to directory /has/x with file"),
        (("[", "/"), "syntax error in pattern"),
    ],
)
async def test_file_and_directory_do_not_replace_one_another(
    tree: FileOpsHarness, words: tuple[str, ...], message: str
) -> None:
    write_files(tree.below, {"has/x/y": "y"})

    with pytest.raises(InvalidArgument, match=message.replace("[", r"\[")):
        await tree.copy(*words)


@pytest.mark.parametrize(
    ("spec", "owner"), [("web", (33, 44)), ("web:staff", (33, 50)), ("7", (7, 7)), ("7:8", (7, 8))]
)
async def test_owner_is_that_of_everything_new(
    tree: FileOpsHarness, spec: str, owner: tuple[int, int]
) -> None:
    await tree.copy("dir", "/new/place", owner=spec)

    for name in ("new", "new/place", "new/place/x", "new/place/deep/y"):
        assert owner == mode_and_owner(tree.upper / name)[1:]
    assert (0, 0) == mode_and_owner(tree.context / "dir/x")[1:]


async def test_unknown_owner_is_refused(tree: FileOpsHarness) -> None:
    with pytest.raises(NoSuchUser):
        await tree.copy("a.txt", "/new", owner="nobody")
    with pytest.raises(NamedOwnerWithLink):
        await tree.copy("a.txt", "/new", owner="web", is_link=True)


async def test_mode_is_that_of_files_and_inner_directories(tree: FileOpsHarness) -> None:
    await tree.copy("dir", "/octal", mode="700")
    await tree.copy("dir", "/letters", mode="u=rwX,go=")

    found = [mode_and_owner(tree.upper / name)[0] for name in ("octal", "octal/x", "octal/deep")]
    assert ["755", "700", "700"] == found
    assert "600" == mode_and_owner(tree.upper / "letters/x")[0]
    assert "700" == mode_and_owner(tree.upper / "letters/deep")[0]


async def test_special_bits_times_and_attributes_are_kept(tree: FileOpsHarness) -> None:
    program = tree.context / "program"
    program.write_bytes(b"#!")
    program.chmod(0o4755)
    capability = bytes.fromhex("0100000200040000000000000000000000000000")
    os.setxattr(program, "security.capability", capability)
    os.setxattr(program, "user.note", b"kept")
    os.utime(program, ns=(1_000_000_001, 2_000_000_002))

    for name, shared in (("linked", True), ("copied", False)):
        await tree.copy("program", f"/{name}", shared=shared)

        copy = tree.upper / name
        assert ("4755", 0, 0) == mode_and_owner(copy)
        assert 2_000_000_002 == copy.stat().st_mtime_ns
        assert capability == os.getxattr(copy, "security.capability")
        assert b"kept" == os.getxattr(copy, "user.note")


async def test_files_are_shared_only_where_nobody_changes_them(tree: FileOpsHarness) -> None:
    await tree.copy("a.txt", "/linked")
    await tree.copy("a.txt", "/copied", shared=False)
    await tree.copy("a.txt", "/owned", owner="7")

    inodes = [(tree.upper / name).stat().st_ino for name in ("linked", "copied", "owned")]
    assert [True, False, False] == [
        inode == (tree.context / "a.txt").stat().st_ino for inode in inodes
    ]


@pytest.mark.parametrize("shared", [True, False])
async def test_hard_links_stay_together(tree: FileOpsHarness, shared: bool) -> None:
    os.link(tree.context / "dir/x", tree.context / "dir/deep/same")

    await tree.copy("dir", "/d", shared=shared)

    one, other = tree.upper / "d/x", tree.upper / "d/deep/same"
    assert one.stat().st_ino == other.stat().st_ino


async def test_holes_are_not_filled(tree: FileOpsHarness) -> None:
    with (tree.context / "sparse").open("wb") as file:
        file.write(b"head")
        file.truncate(64 << 20)

    await tree.copy("sparse", "/sparse", shared=False)

    found = (tree.upper / "sparse").stat()
    assert 64 << 20 == found.st_size
    assert found.st_blocks * 512 < 1 << 20


async def test_pipes_are_copied_and_sockets_left_out(tree: FileOpsHarness) -> None:
    os.mkfifo(tree.context / "other/pipe")
    with socket.socket(socket.AF_UNIX) as one:
        one.bind(str(tree.context / "other/socket"))

        await tree.copy("other", "/d", shared=False)

    assert stat.S_ISFIFO((tree.upper / "d/pipe").lstat().st_mode)
    assert not (tree.upper / "d/socket").exists()


async def test_device_that_would_hide_a_file_is_refused(tree: FileOpsHarness) -> None:
    os.mknod(tree.context / "other/hidden", stat.S_IFCHR | 0o600, os.makedev(0, 0))

    with pytest.raises(InvalidArgument, match="device 0:0"):
        await tree.copy("other", "/d")


@pytest.mark.parametrize(
    ("exclude", "expected"),
    [
        (("x",), {"deep", "deep/y", "empty"}),
        (("deep",), {"x", "empty"}),
        (("deep", "!deep/y"), {"x", "empty", "deep", "deep/y"}),
        (("**/y", "empty"), {"x", "deep"}),
    ],
)
async def test_excluded_files_are_left_out(
    tree: FileOpsHarness, exclude: tuple[str, ...], expected: set[str]
) -> None:
    await tree.copy("dir", "/d", exclude=exclude)

    assert expected == set(listing(tree.upper / "d"))


async def test_exclude_also_thins_out_what_wildcards_match(tree: FileOpsHarness) -> None:
    await tree.copy("*.*", "/d/", exclude=("*.txt",))

    assert {"c.md": "c"} == listing(tree.upper / "d")


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (("./dir/x", "a.txt", "/d/"), {"dir", "dir/x", "a.txt"}),
        (("dir/./deep/y", "/d"), {"deep", "deep/y"}),
        (("*/x", "/d/"), {"dir", "dir/x", "other", "other/x"}),
        (("dir/**/y", "/d/"), {"dir", "dir/deep", "dir/deep/y"}),
        (("dir/deep", "/d/"), {"dir", "dir/deep", "dir/deep/y"}),
    ],
)
async def test_parents_are_kept_behind_the_pivot(
    tree: FileOpsHarness, words: tuple[str, ...], expected: set[str]
) -> None:
    await tree.copy(*words, keeps_parents=True)

    assert expected == set(listing(tree.upper / "d"))


async def test_missing_path_with_parents_is_named(tree: FileOpsHarness) -> None:
    with pytest.raises(NoSuchSource, match="/dir/nope"):
        await tree.copy("dir/./nope", "/d/", keeps_parents=True)


async def test_owners_are_numbers_of_the_user_namespace(tree: FileOpsHarness) -> None:
    ids = IdMap(((0, 100_000, 65_536),))
    tree.ids = IdMaps(ids, ids)
    os.chown(tree.context / "dir/x", 100_007, 100_008)  # as files of another stage are

    await tree.copy("dir", "/new")
    await tree.copy("a.txt", "/owned", owner="web")

    assert (100_000, 100_000) == mode_and_owner(tree.upper / "new/deep/y")[1:]
    assert (100_007, 100_008) == mode_and_owner(tree.upper / "new/x")[1:]
    assert (100_033, 100_044) == mode_and_owner(tree.upper / "owned")[1:]


async def test_many_files_are_copied_by_a_process(tree: FileOpsHarness) -> None:
    for number in range(2100):
        (tree.context / "other" / f"{number}").write_text(f"{number}")
    (tree.context / "other/x").chmod(0o640)

    await tree.copy("other", "/d", exclude=("3*",), owner="web")

    assert {f"{n}" for n in range(2100) if f"{n}"[0] != "3"} | {"x"} == set(
        listing(tree.upper / "d")
    )
    assert ("640", 33, 44) == mode_and_owner(tree.upper / "d/x")
    with pytest.raises(InvalidArgument, match="cannot copy to non-directory: /etc/passwd"):
        await tree.copy("other", "/etc/passwd")
    assert ["upper"] == os.listdir(tree.root / "step")


@pytest.fixture
def xfs(tmp_path: Path) -> Iterator[Path]:
    """Lend an empty XFS."""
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


async def test_large_copy_shares_blocks_where_the_file_system_can(xfs: Path) -> None:
    """With another owner it cannot be a hard link; it still takes no space."""
    tree = FileOpsHarness(xfs)
    (tree.context / "large").write_bytes(os.urandom(64 << 20))
    os.sync()
    before = shutil.disk_usage(xfs).used

    await tree.copy("large", "/large", owner="7")
    os.sync()

    assert (tree.context / "large").read_bytes() == (tree.upper / "large").read_bytes()
    assert shutil.disk_usage(xfs).used < before + (8 << 20)
