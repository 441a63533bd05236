"""Volumes of legacy plugins: rclone, and a plugin on Docker's helper library."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.node.compose_project import BINARY, Project
from tests.integration.node.conftest import new_node, with_busybox
from tests.support.go_plugins import run_legacy_plugin
from tests.support.rclone import needs_rclone, run_rclone
from tests.support.waiting import wait_until

SLEEP = ("--stop-signal=KILL", "busybox", "sleep", "600")


@pytest.fixture(scope="module")
def node():
    with with_busybox(new_node("--live-restore")) as node:
        yield node


@pytest.fixture(scope="module")
def nas(node, tmp_path_factory):
    """Provide the directory of the plugin `nas`."""
    root = tmp_path_factory.mktemp("nas")
    with run_legacy_plugin(node, "nas", "volume", root):
        yield root


def inspect(node, name):
    return json.loads(node.docker("volume", "inspect", name).stdout)[0]


def list_mounts(volume_directory):
    return [path.name for path in (volume_directory / "mounts").iterdir()]


@needs_rclone
def test_rclone_volume_supports_copy_up_cp_and_subpaths(node, tmp_path):
    with run_rclone(node):
        node.docker("volume", "create", "-d", "rclone", "-o", f"remote={tmp_path}", "files")
        node.docker(
            "run", "--name=seed", "busybox", "sh", "-c", "mkdir -p /d/sub; echo a >/d/sub/a"
        )
        node.docker("commit", "seed", "seeded")
        node.docker("run", "--name=writer", "-v", "files:/d", "seeded", "true")
        node.docker("cp", __file__, "writer:/d/sub/b")

        with node.api().api as api:
            mount = {"Type": "volume", "Source": "files", "Target": "/d"}
            config = {"Mounts": [mount | {"VolumeOptions": {"Subpath": "sub"}}]}
            reader = api.create_container("busybox", "sleep 600", host_config=config)["Id"]
        node.docker("start", reader)
        volume, (shown,) = inspect(node, "files"), node.inspect(reader)["Mounts"]
        assert node.docker("exec", reader, "ls", "/d").stdout.split() == ["a", "b"]
        assert volume["Status"] == {"Mounts": [reader]}
        assert (shown["Driver"], shown["Source"]) == ("rclone", volume["Mountpoint"])

        node.remove_containers()
        node.docker("volume", "rm", "files")
        node.await_nothing_left()
    assert (tmp_path / "sub/a").read_text() == "a\n"


@needs_rclone
def test_container_waits_for_a_plugin_that_starts_after_the_daemon(node, tmp_path):
    (tmp_path / "kept").touch()
    mount = f"--mount=src=late,dst=/d,volume-driver=rclone,volume-opt=remote={tmp_path}"
    with run_rclone(node):
        node.docker("run", "-d", "--name=app", "--restart=always", mount, *SLEEP)
    node.docker("stop", "app")
    node.kill()
    node.start()

    refused = node.docker("run", "-v", "late:/d", "busybox", "true", check=False)
    assert "the volume late needs the plugin rclone" in refused.stderr
    assert node.docker("volume", "ls", "--format={{.Driver}}", "-fname=late").stdout == "rclone\n"
    assert not (node.root / "data/volumes/late").exists()

    with run_rclone(node):
        wait_until(lambda: node.inspect("app")["State"]["Status"] == "running", "the restart")
        assert node.docker("exec", "app", "ls", "/d").stdout == "kept\n"
        node.remove_containers()
        node.docker("volume", "rm", "late")


def test_mount_of_a_killed_daemon_is_undone_and_that_of_a_running_container_kept(node, nas):
    flags = ("--volume-driver=nas", "-v", "data:/d", *SLEEP)
    running = node.docker("run", "-d", *flags).stdout.strip()
    interrupted = node.docker("create", *flags).stdout.strip()
    (nas / "data/hold").touch()
    with ThreadPoolExecutor() as pool:
        pool.submit(node.docker, "start", interrupted, check=False)
        wait_until(lambda: interrupted in list_mounts(nas / "data"), "the call of Mount")
        node.kill()
    (nas / "data/hold").unlink()

    node.start()

    wait_until(lambda: list_mounts(nas / "data") == [running], "the repair")
    node.docker("start", interrupted)
    node.remove_containers()
    assert list_mounts(nas / "data") == []


def test_failed_create_keeps_a_volume_that_only_the_plugin_knew(node, nas):
    (nas / "old/data").mkdir(parents=True)
    (nas / "old/mounts").mkdir()
    mounts = ("-v", "old:/a", "--mount=src=other,dst=/b/c,volume-driver=missing")

    failed = node.docker("create", "--pull=never", *mounts, "busybox", check=False)

    volume = inspect(node, "old")
    assert 'plugin "missing" not found' in failed.stderr
    assert (volume["Scope"], volume["Mountpoint"]) == ("global", str(nas / "old/data"))


@pytest.mark.skipif(BINARY is None, reason="needs docker-compose")
def test_compose_creates_and_removes_named_and_anonymous_volumes(node, nas, tmp_path):
    before = set(nas.iterdir())
    app = {
        "image": "busybox",
        "network_mode": "none",
        "volumes": ["db:/d"],
        "command": "touch /d/row",
    }
    project = {"services": {"app": app}, "volumes": {"db": {"driver": "nas", "name": "shop_db"}}}
    (tmp_path / "docker-compose.yml").write_text(json.dumps(project))
    compose = Project(node, tmp_path)

    compose("up")
    node.docker("run", "--rm", "--volume-driver=nas", "-v", "/scratch", "busybox", "true")
    assert (nas / "shop_db/data/row").exists()
    compose("down", "--volumes")

    wait_until(lambda: set(nas.iterdir()) == before, "the removal of both volumes")
