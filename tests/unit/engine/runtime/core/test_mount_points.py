"""Parse and merge a container's mounts."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.runtime.core.mount_parser import parse_bind, parse_mount, parse_tmpfs
from engine.runtime.core.mount_points import (
    DuplicateMount,
    HiddenFile,
    add_hidden_file_mounts,
    plan_mounts,
)
from engine.runtime.core.mount_record import MountRecord
from skep.api.errors import InvalidArgument
from skep.api.types.containers import (
    BindOptions,
    HostConfig,
    ImageOptions,
    Mount,
    TmpfsOptions,
    VolumeOptions,
)

OUTSIDE = VolumeOptions(Subpath="../x")
ODD = BindOptions(Propagation="odd")
BOTH = BindOptions(ReadOnlyNonRecursive=True, ReadOnlyForceRecursive=True)
SHALLOW = BindOptions(ReadOnlyNonRecursive=True)
DEEP_SLAVE = BindOptions(ReadOnlyForceRecursive=True, Propagation="rslave")
UPWARD = ImageOptions(Subpath="a/../../b")


@pytest.mark.parametrize(
    ("text", "kind", "source", "volume", "read_only"),
    [
        ("/src:/dst", "bind", "/src", "", False),
        ("/src:/dst:ro", "bind", "/src", "", True),
        ("/src/../x:/dst:rw,z", "bind", "/x", "", False),
        ("data:/dst", "volume", "", "data", False),
        ("data:/dst:nocopy,ro", "volume", "", "data", True),
        ("/dst", "volume", "", "", False),
    ],
)
def test_binds_are_paths_or_volumes(
    text: str, kind: str, source: str, volume: str, read_only: bool
) -> None:
    """A source that starts with a slash is a host path; any other is a volume name."""
    mount = parse_bind(text)

    assert (
        mount.destination, mount.kind, mount.source, mount.volume, mount.read_only,
    ) == ("/dst", kind, source, volume, read_only)  # fmt: skip


@pytest.mark.parametrize(
    "text",
    ["", ":", "a:", ":/b", "/a:/b:ro:x", "/a:b", "/a:/", "/a:/b:rx", "/a:/b:ro,rw", "/a:ro",
     "../x:/b", "./x:/b", "a/b:/c", "/a:/b/../..", "/a:/b:nocopy", "v:/b:rshared", "/a:/b\0c"],
)  # fmt: skip
def test_malformed_binds_are_refused(text: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_bind(text)


@given(st.text(alphabet="/:.,ab\0-ronwz", max_size=20))
def test_any_bind_is_parsed_or_refused(text: str) -> None:
    """Parsed destinations are always absolute, clean and not the root."""
    try:
        mount = parse_bind(text)
    except InvalidArgument:
        return

    assert mount.destination.startswith("/")
    assert mount.destination != "/"
    assert ".." not in mount.destination.split("/")


@pytest.mark.parametrize(
    ("mount", "message"),
    [
        (Mount(Type="bind", Source="/a"), "field Target must not be empty"),
        (Mount(Type="bind", Target="/b"), "field Source must not be empty"),
        (Mount(Type="bind", Target="b", Source="/a"), "mount path must be absolute"),
        (Mount(Type="bind", Target="/b", Source="a"), "mount path must be absolute"),
        (Mount(Type="bind", Target="/", Source="/a"), "destination can't be '/'"),
        (Mount(Type="odd", Target="/b"), "mount type unknown"),
        (Mount(Type="tmpfs", Target="/b", Source="x"), "field Source must not be specified"),
        (
            Mount(Type="tmpfs", Target="/b", BindOptions=BindOptions(Propagation="slave")),
            "field BindOptions must not be specified",
        ),
        (
            Mount(Type="volume", Target="/b", Source="vol", VolumeOptions=OUTSIDE),
            "subpath must be a relative path within the volume",
        ),
        (
            Mount(Type="bind", Target="/b", Source="/a", BindOptions=ODD),
            "invalid propagation mode: odd",
        ),
        (
            Mount(Type="bind", Target="/b", Source="/a", ReadOnly=True, BindOptions=BOTH),
            "mount options conflict: ReadOnlyNonRecursive && ReadOnlyForceRecursive",
        ),
        (
            Mount(Type="bind", Target="/b", Source="/a", BindOptions=SHALLOW),
            "ReadOnlyNonRecursive needs ReadOnly",
        ),
        (Mount(Type="image", Target="/b"), "field Source must not be empty"),
        (
            Mount(Type="image", Target="/b", Source="x", ImageOptions=UPWARD),
            "subpath must be a relative path within the image",
        ),
        (
            Mount(Type="tmpfs", Target="/b", TmpfsOptions=TmpfsOptions(SizeBytes=-1)),
            "size must not be negative",
        ),
        (
            Mount(Type="volume", Target="/b", Source="a b"),
            'create a b: "a b" includes invalid characters for a local volume name',
        ),
    ],
)  # fmt: skip
def test_malformed_mounts_are_refused_with_dockers_message(mount: Mount, message: str) -> None:
    with pytest.raises(InvalidArgument) as raised:
        parse_mount(mount)

    assert message in raised.value.message


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("va:rel", "'va:rel': invalid mount config for type \"volume\": invalid mount path: 'rel'"),
        ("va:/", 'invalid mount config for type "volume": invalid specification'),
        ("/a:/b:nocopy", 'config for type "bind": field VolumeOptions must not be specified'),
        ("va:/b:shared", 'config for type "volume": field BindOptions must not be specified'),
        ("/a:/b:z,Z", "invalid mode: z,Z"),
    ],
)
def test_malformed_binds_are_refused_with_dockers_message(text: str, message: str) -> None:
    with pytest.raises(InvalidArgument) as raised:
        parse_bind(text)

    assert message in raised.value.message


def test_image_mount_is_always_read_only() -> None:
    mount = parse_mount(Mount(Type="image", Target="/i", Source="busybox", ReadOnly=False))

    assert (mount.kind, mount.source, mount.read_only) == ("image", "busybox", True)


def test_tmpfs_options_become_mount_options() -> None:
    """The size is in bytes, and the mode is octal."""
    mount = parse_mount(
        Mount(Type="tmpfs", Target="/t", TmpfsOptions=TmpfsOptions(SizeBytes=4096, Mode=0o1777))
    )

    assert mount.options == ["size=4096", "mode=1777"]


@pytest.mark.parametrize(
    "host_config",
    [
        HostConfig(Binds=["/a:/d", "/b:/d/"]),
        HostConfig(Binds=["/a:/d"], Mounts=[Mount(Type="volume", Target="/d")]),
        HostConfig(Binds=["/a:/d"], Tmpfs={"/d": ""}),
    ],
)
def test_duplicate_destination_is_refused(host_config: HostConfig) -> None:
    with pytest.raises(DuplicateMount, match="Duplicate mount point: /d"):
        plan_mounts(host_config, {}, {})


def test_user_mount_overrides_an_image_volume() -> None:
    mounts = plan_mounts(HostConfig(Binds=["/a:/d"]), {"/d": {}, "/e": {}}, {})

    assert [(m.kind, m.destination) for m in mounts] == [("bind", "/d"), ("volume", "/e")]


def test_outer_mounts_come_before_inner_ones() -> None:
    """Otherwise the outer mount would hide the inner one."""
    mounts = plan_mounts(HostConfig(Binds=["/a:/x/y/z", "/b:/x"]), {"/x/y": {}}, {})

    assert [m.destination for m in mounts] == ["/x", "/x/y", "/x/y/z"]


def _other(read_only: bool = False) -> MountRecord:
    return MountRecord(kind="volume", destination="/d", volume="v", read_only=read_only)


@pytest.mark.parametrize(
    ("text", "mount", "read_only"),
    [("o", _other, False), ("o:ro", _other, True), ("o:rw", lambda: _other(read_only=True), True)],
)
def test_volumes_from_cannot_make_a_mount_writable(
    text: str, mount: Callable[[], MountRecord], read_only: bool
) -> None:
    mounts = plan_mounts(HostConfig(VolumesFrom=[text]), {}, {"o": [mount()]})

    assert [m.read_only for m in mounts] == [read_only]


def test_forced_recursive_read_only_goes_with_any_propagation() -> None:
    mount = parse_mount(
        Mount(Type="bind", Target="/b", Source="/a", ReadOnly=True, BindOptions=DEEP_SLAVE)
    )

    assert (mount.deep_read_only, mount.propagation) == (True, "rslave")


@pytest.mark.parametrize("path", ["data", "./data/", "/data/", "//data/.", "/a/../data"])
def test_image_volume_path_is_normalized(path: str) -> None:
    assert [mount.destination for mount in plan_mounts(HostConfig(), {path: {}}, {})] == ["/data"]


@pytest.mark.parametrize("subpath", ["b/", "./b", "a/../b"])
def test_subpath_is_cleaned(subpath: str) -> None:
    options = VolumeOptions(Subpath=subpath)

    assert (
        parse_mount(Mount(Type="volume", Source="vv", Target="/x", VolumeOptions=options)).subpath
        == "b"
    )


def test_last_access_option_of_a_tmpfs_wins() -> None:
    mount = parse_tmpfs("/x/", "defaults,ro,rw")

    assert (mount.destination, mount.options, mount.read_only) == ("/x", ["ro", "rw"], False)


def test_hidden_file_is_read_only_without_the_recursion_that_old_crun_refuses() -> None:
    (mount,) = add_hidden_file_mounts([], {"/run/secrets/key": HiddenFile("/tmpfs/0")})

    assert (mount.read_only, mount.shallow_read_only) == (True, True)
