"""Paths of plugins, and the repair of interrupted changes."""

import pytest
from msgspec.structs import replace

from tests.fakes.plugin_host import start_plugin_host


@pytest.mark.parametrize(
    ("path", "base", "rest"),
    [
        ("/var/data/v", "propagated_mount", "v"),
        ("/run/data/v", "propagated_mount", "v"),
        ("/run/database", "rootfs", "run/database"),
        ("/run/data/../../../../etc", "rootfs", "etc"),
        ("/run/data/absolute/passwd", "rootfs", "etc/passwd"),
        ("//run/data/relative", "rootfs", "etc"),
    ],
)
async def test_host_path_stays_inside_the_plugin(tmp_path, path, base, rest):
    host = await start_plugin_host(tmp_path)
    record = await host.add(PropagatedMount="/var/data")
    paths = host.env.disk.locate(record)
    paths.rootfs.mkdir(parents=True)
    paths.propagated_mount.mkdir()
    (paths.rootfs / "var").symlink_to("/run")
    (paths.propagated_mount / "absolute").symlink_to("/etc")
    (paths.propagated_mount / "relative").symlink_to("../../../../../etc")

    assert host.env.disk.translate_path(record, path) == getattr(paths, base) / rest


async def test_interrupted_first_installation_is_deleted_at_startup(tmp_path):
    (await start_plugin_host(tmp_path)).env.disk.create_staging()

    await start_plugin_host(tmp_path)

    assert list((tmp_path / "plugins").iterdir()) == []


@pytest.mark.parametrize("is_committed", [False, True])
async def test_interrupted_upgrade_leaves_one_version(tmp_path, is_committed):
    host = await start_plugin_host(tmp_path)
    disk, record = host.env.disk, await host.add()
    staged = disk.create_staging()
    disk.add_content(record, staged)
    if is_committed:
        record = replace(record, content=replace(record.content, directory=staged.name))
        disk.write(record)

    assert disk.load() == [record]
    assert list(tmp_path.glob("plugins/*/content-*")) == [disk.locate(record).content]


async def test_unreadable_record_keeps_its_files_and_the_other_plugins(tmp_path):
    host = await start_plugin_host(tmp_path)
    damaged, good = host.env.disk.locate(await host.add("a:1")), await host.add("b:1")
    (damaged.directory / "plugin.json").write_text("{")

    assert host.env.disk.load() == [good]
    assert damaged.content.exists()
