"""Directories that a layer does not list keep the metadata of lower layers (OCI image spec)."""

from __future__ import annotations

import os
import shutil
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from engine.core.id_maps import IdMap, IdMaps
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.integration.node.layers import LayerStack, entry, make_tar
from tests.integration.node.node import Node

FILE, DIRECTORY, LINK = tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE
BASE = make_tar(
    entry("tmp", DIRECTORY, mode=0o1777, mtime=1000),
    entry("home", DIRECTORY, mode=0o711, mtime=1000),
    entry("home/app", DIRECTORY, mode=0o2750, uid=70, gid=71, mtime=2000.5,
          pax_headers={"SCHILY.xattr.user.k": "v"}),
    entry("home/app/old"),
    entry("run", LINK, linkname="tmp"),
)  # fmt: skip


@pytest.fixture
async def stack(tmp_path: Path) -> AsyncIterator[LayerStack]:
    """Yield an empty store, and remove its containers afterwards."""
    layer_stack = LayerStack(tmp_path)
    yield layer_stack
    for name in layer_stack.mounted:
        await layer_stack.store.remove(name)
    layer_stack.store.close()


def mode_and_owner(path: Path) -> tuple[int, int, int]:
    """Return mode, user and group."""
    status = path.lstat()
    return status.st_mode & 0o7777, status.st_uid, status.st_gid


async def test_implicit_directory_keeps_its_lower_metadata(stack: LayerStack) -> None:
    """Owner, mode, xattrs and mtime survive intermediate layers and whiteouts inside it."""
    await stack.unpack(
        BASE, make_tar(entry("home/app/new")), make_tar(entry("tmp/x")),
        make_tar(entry("home/app/.wh.old"), entry("home/app/made/deep")),
    )  # fmt: skip

    rootfs = await stack.mount_container()

    assert mode_and_owner(rootfs / "tmp") == (0o1777, 0, 0)
    assert mode_and_owner(rootfs / "home") == (0o711, 0, 0)
    assert mode_and_owner(rootfs / "home/app") == (0o2750, 70, 71)
    assert mode_and_owner(rootfs / "home/app/made") == (0o755, 0, 0)
    assert os.getxattr(rootfs / "home/app", "user.k") == b"v"
    assert (rootfs / "home/app").stat().st_mtime == 2000.5
    assert sorted(os.listdir(rootfs / "home/app")) == ["made", "new"]


async def test_explicit_directory_entry_overrides_lower_metadata(stack: LayerStack) -> None:
    """The same holds even if the entry follows the directory's content."""
    await stack.unpack(
        BASE, make_tar(entry("tmp/x"), entry("tmp", DIRECTORY, mode=0o700, uid=5)),
        make_tar(entry("tmp/y")),
    )  # fmt: skip

    assert mode_and_owner(await stack.mount_container() / "tmp") == (0o700, 5, 0)


async def test_recreated_directory_inherits_nothing(stack: LayerStack) -> None:
    """A deleted and recreated directory is new, but an opaque one keeps its metadata."""
    whiteout, new = entry("home/.wh.app"), entry("home/app/new")
    opaque = make_tar(entry("home/app/.wh..wh..opq"), new)
    for layer in (
        make_tar(whiteout, new),
        make_tar(new, whiteout),
        make_tar(whiteout, entry("home/app", DIRECTORY, mode=0o755), new),
    ):
        await stack.unpack(BASE, layer)
        rootfs = await stack.mount_container(f"box{len(stack.mounted)}")
        assert mode_and_owner(rootfs / "home/app") == (0o755, 0, 0)
        assert os.listdir(rootfs / "home/app") == ["new"]
    await stack.unpack(BASE, opaque)
    rootfs = await stack.mount_container()

    assert mode_and_owner(rootfs / "home/app") == (0o2750, 70, 71)
    assert os.listdir(rootfs / "home/app") == ["new"]


async def test_redundant_whiteouts_are_removed(stack: LayerStack) -> None:
    """In an opaque directory, they would appear as names without a file."""
    await stack.unpack(BASE, make_tar(entry("home/app/.wh.old"), entry("home/app/.wh..wh..opq")))

    assert os.listdir(await stack.mount_container() / "home/app") == []


async def test_new_implicit_directories_are_owned_by_root(stack: LayerStack) -> None:
    """The same holds even under a setgid parent."""
    await stack.unpack(make_tar(entry("d", DIRECTORY, mode=0o2750, gid=7), entry("d/made/x")))

    assert mode_and_owner(await stack.mount_container() / "d/made") == (0o755, 0, 0)


async def test_entries_written_through_a_symlink_apply_at_its_target(stack: LayerStack) -> None:
    await stack.unpack(BASE, make_tar(
        entry("home/new"), entry("l", LINK, linkname="home"), entry("l/app/x"),
    ))  # fmt: skip

    rootfs = await stack.mount_container()

    assert mode_and_owner(rootfs / "home/app") == (0o2750, 70, 71)


async def test_inherited_owners_are_mapped_into_the_user_namespace(tmp_path: Path) -> None:
    id_map = IdMap(((0, 100_000, 65536),))
    stack = LayerStack(tmp_path, IdMaps(id_map, id_map))
    await stack.unpack(BASE, make_tar(entry("home/app/x"), entry("home/app/made/x")))

    rootfs = await stack.mount_container()

    try:
        assert mode_and_owner(rootfs / "home/app") == (0o2750, 100_070, 100_071)
        assert mode_and_owner(rootfs / "home/app/made") == (0o755, 100_000, 100_000)
    finally:
        await stack.store.remove("box")
        stack.store.close()


@pytest.mark.parametrize("container", ["old", "new"])
async def test_layers_of_the_first_release_are_repaired(stack: LayerStack, container: str) -> None:
    """That release kept no list of implicit directories, so their mtimes identify them."""
    await stack.unpack(BASE, make_tar(entry("home/app/x"), entry("tmp", DIRECTORY, mode=0o755)))
    await stack.mount_container("old")
    await stack.store.unmount("old")
    for chain in stack.chains:
        (stack.store.layer_path(chain).parent / "unlisted").unlink()
    app = stack.store.layer_path(stack.chains[-1]) / "home/app"
    shutil.rmtree(app)
    app.mkdir(mode=0o755)
    (app / "x").touch()
    stack.restart()

    if container == "new":
        await stack.mount_container("new")
    rootfs = await stack.store.mount(container)

    assert mode_and_owner(rootfs / "home/app") == (0o2750, 70, 71)
    assert mode_and_owner(rootfs / "tmp") == (0o755, 0, 0)


async def test_metadata_is_inherited_after_a_restart_before_the_first_container(
    stack: LayerStack,
) -> None:
    await stack.unpack(BASE, make_tar(entry("tmp/x")))
    stack.restart()

    assert mode_and_owner(await stack.mount_container() / "tmp") == (0o1777, 0, 0)


async def test_container_root_directory_is_world_readable(stack: LayerStack) -> None:
    """An archive of a private directory (mktemp -d) names it `./`, with its mode 0700 and owner."""
    await stack.unpack(make_tar(entry("./", DIRECTORY, mode=0o700, uid=1000), entry("x")))

    assert mode_and_owner(await stack.mount_container()) == (0o755, 0, 0)


def test_non_root_user_can_write_to_an_inherited_tmp(daemon: Node) -> None:
    """The same holds in a container, in a volume populated from the image, and after a commit."""
    upper = make_layer([ImageFile("tmp/x", b"x")])
    image = ImageSpec(["upper:1"], [busybox_layer(), upper])
    daemon.docker("load", stdin=docker_archive([image]))
    flags = ("--user", "www", "--network", "none", "--rm")

    daemon.docker("run", *flags, "upper:1", "touch", "/tmp/mine")
    daemon.docker("run", *flags, "-v", "/tmp", "upper:1", "touch", "/tmp/mine")
    daemon.docker("run", "--name", "box", "--network", "none", "upper:1", "rm", "/tmp/x")
    daemon.docker("commit", "box", "upper:2")
    daemon.docker("run", *flags, "upper:2", "touch", "/tmp/mine")

    daemon.remove_containers()
    daemon.docker("rmi", "upper:1", "upper:2")
