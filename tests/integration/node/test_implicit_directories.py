"""Directories that a layer does not list stay as the layers below have them (OCI image spec)."""

from __future__ import annotations

import os
import shutil
import tarfile
from collections.abc import AsyncIterator
from hashlib import sha256
from pathlib import Path

import pytest

from engine.adapters.images.overlayfs import OverlaySnapshotter
from engine.core.images.chain import chain_ids
from engine.core.runtime.id_maps import IdMap, IdMaps
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.node import Node
from tests.integration.node.test_images_unpack import entry, make_tar, unpack

FILE, DIRECTORY, LINK = tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE
BASE = make_tar(
    entry("tmp", DIRECTORY, mode=0o1777, mtime=1000),
    entry("home", DIRECTORY, mode=0o711, mtime=1000),
    entry("home/app", DIRECTORY, mode=0o2750, uid=70, gid=71, mtime=2000.5,
          pax_headers={"SCHILY.xattr.user.k": "v"}),
    entry("home/app/old"),
    entry("run", LINK, linkname="tmp"),
)  # fmt: skip


class Stack:
    """A snapshotter, and containers on layers that it unpacked."""

    def __init__(self, root: Path, ids: IdMaps | None = None) -> None:
        self.root = root
        self.ids = ids
        self.store = OverlaySnapshotter(root, ids)
        self.chains: list[str] = []
        self.mounted: list[str] = []

    async def unpack(self, *layers: bytes) -> None:
        """Unpack layers, given base first, the uppermost first: parents need not be there."""
        self.chains = chain_ids([f"sha256:{sha256(each).hexdigest()}" for each in layers])
        for parent, content in reversed([*zip([None, *self.chains], layers, strict=False)]):
            await unpack(self.store, self.root, content, parent)

    async def container(self, name: str = "box") -> Path:
        """Return the mounted tree of a new container on all layers."""
        await self.store.prepare(name, self.chains)
        self.mounted.append(name)
        return await self.store.mount(name)

    def restart(self) -> None:
        """Read the store anew, as the next daemon does."""
        self.store.close()
        self.store = OverlaySnapshotter(self.root, self.ids)


@pytest.fixture
async def stack(tmp_path: Path) -> AsyncIterator[Stack]:
    """Lend an empty store; its mounts go behind the test."""
    lent = Stack(tmp_path)
    yield lent
    for name in lent.mounted:
        await lent.store.remove(name)
    lent.store.close()


def facts(path: Path) -> tuple[int, int, int]:
    """Return mode, user and group."""
    found = path.lstat()
    return found.st_mode & 0o7777, found.st_uid, found.st_gid


async def test_a_directory_that_no_upper_layer_lists_stays_as_it_was(stack: Stack) -> None:
    """Owner, mode, attributes and times; through a layer without it, and below a whiteout."""
    await stack.unpack(
        BASE, make_tar(entry("home/app/new")), make_tar(entry("tmp/x")),
        make_tar(entry("home/app/.wh.old"), entry("home/app/made/deep")),
    )  # fmt: skip

    box = await stack.container()

    assert (0o1777, 0, 0) == facts(box / "tmp")
    assert (0o711, 0, 0) == facts(box / "home")
    assert (0o2750, 70, 71) == facts(box / "home/app")
    assert (0o755, 0, 0) == facts(box / "home/app/made")
    assert b"v" == os.getxattr(box / "home/app", "user.k")
    assert 2000.5 == (box / "home/app").stat().st_mtime
    assert ["made", "new"] == sorted(os.listdir(box / "home/app"))


async def test_what_a_layer_says_of_a_directory_holds(stack: Stack) -> None:
    """Also when it says so after the directory's content."""
    await stack.unpack(
        BASE, make_tar(entry("tmp/x"), entry("tmp", DIRECTORY, mode=0o700, uid=5)),
        make_tar(entry("tmp/y")),
    )  # fmt: skip

    assert (0o700, 5, 0) == facts(await stack.container() / "tmp")


async def test_a_directory_made_anew_has_nothing_of_the_old_one(stack: Stack) -> None:
    """Deleted and made again it is another one; only emptied it is the same."""
    whiteout, new = entry("home/.wh.app"), entry("home/app/new")
    emptied = make_tar(entry("home/app/.wh..wh..opq"), new)
    for anew in (
        make_tar(whiteout, new),
        make_tar(new, whiteout),
        make_tar(whiteout, entry("home/app", DIRECTORY, mode=0o755), new),
    ):
        await stack.unpack(BASE, anew)
        box = await stack.container(f"box{len(stack.mounted)}")
        assert (0o755, 0, 0) == facts(box / "home/app")
        assert ["new"] == os.listdir(box / "home/app")
    await stack.unpack(BASE, emptied)
    box = await stack.container()

    assert (0o2750, 70, 71) == facts(box / "home/app")
    assert ["new"] == os.listdir(box / "home/app")


async def test_nothing_is_left_of_whiteouts_that_hide_nothing(stack: Stack) -> None:
    """In a directory that is emptied as a whole they would be names without a file."""
    await stack.unpack(BASE, make_tar(entry("home/app/.wh.old"), entry("home/app/.wh..wh..opq")))

    assert [] == os.listdir(await stack.container() / "home/app")


async def test_directories_made_for_their_content_are_root_s(stack: Stack) -> None:
    """Also where the one above hands its group down."""
    await stack.unpack(make_tar(entry("d", DIRECTORY, mode=0o2750, gid=7), entry("d/made/x")))

    assert (0o755, 0, 0) == facts(await stack.container() / "d/made")


async def test_content_put_through_a_layer_s_own_link_counts_where_it_lands(stack: Stack) -> None:
    await stack.unpack(BASE, make_tar(
        entry("home/new"), entry("l", LINK, linkname="home"), entry("l/app/x"),
    ))  # fmt: skip

    box = await stack.container()

    assert (0o2750, 70, 71) == facts(box / "home/app")


async def test_owners_of_a_user_namespace_stay_too(tmp_path: Path) -> None:
    one = IdMap(((0, 100_000, 65536),))
    stack = Stack(tmp_path, IdMaps(one, one))
    await stack.unpack(BASE, make_tar(entry("home/app/x"), entry("home/app/made/x")))

    box = await stack.container()

    try:
        assert (0o2750, 100_070, 100_071) == facts(box / "home/app")
        assert (0o755, 100_000, 100_000) == facts(box / "home/app/made")
    finally:
        await stack.store.remove("box")
        stack.store.close()


@pytest.mark.parametrize("container", ["old", "new"])
async def test_layers_of_the_first_release_are_mended(stack: Stack, container: str) -> None:
    """It kept no list of such directories; what it made itself tells by its times."""
    await stack.unpack(BASE, make_tar(entry("home/app/x"), entry("tmp", DIRECTORY, mode=0o755)))
    await stack.container("old")
    await stack.store.unmount("old")
    for chain in stack.chains:
        (stack.store.layer_path(chain).parent / "unlisted").unlink()
    app = stack.store.layer_path(stack.chains[-1]) / "home/app"
    shutil.rmtree(app)
    app.mkdir(mode=0o755)
    (app / "x").touch()
    stack.restart()

    if container == "new":
        await stack.container("new")
    box = await stack.store.mount(container)

    assert (0o2750, 70, 71) == facts(box / "home/app")
    assert (0o755, 0, 0) == facts(box / "tmp")


async def test_a_daemon_killed_before_any_container_goes_on_behind(stack: Stack) -> None:
    await stack.unpack(BASE, make_tar(entry("tmp/x")))
    stack.restart()

    assert (0o1777, 0, 0) == facts(await stack.container() / "tmp")


async def test_the_root_of_a_container_is_open_to_all(stack: Stack) -> None:
    """An archive of a private directory (mktemp -d) names it `./`, with its mode 0700 and owner."""
    await stack.unpack(make_tar(entry("./", DIRECTORY, mode=0o700, uid=1000), entry("x")))

    assert (0o755, 0, 0) == facts(await stack.container())


def test_users_other_than_root_keep_what_the_base_gave_them(daemon: Node) -> None:
    """In a container, in a volume that the image's content is copied to, and after a commit."""
    upper = make_layer([ImageFile("tmp/x", b"x")])
    image = ImageSpec(["upper:1"], [busybox_layer(), upper])
    daemon.docker("load", stdin=docker_archive([image]))
    touch = ("--user", "www", "--network", "none", "--rm")

    daemon.docker("run", *touch, "upper:1", "touch", "/tmp/mine")
    daemon.docker("run", *touch, "-v", "/tmp", "upper:1", "touch", "/tmp/mine")
    daemon.docker("run", "--name", "box", "--network", "none", "upper:1", "rm", "/tmp/x")
    daemon.docker("commit", "box", "upper:2")
    daemon.docker("run", *touch, "upper:2", "touch", "/tmp/mine")

    daemon.remove_containers()
    daemon.docker("rmi", "upper:1", "upper:2")
