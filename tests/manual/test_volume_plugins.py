"""A plugin service installs rclone, and a service moves with its data, as the manual says.

The tests build on each other.
"""

import json
import os
import signal
import subprocess

import pytest

from tests.integration.cluster.lan import read_cmdline, run
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.services import running_tasks
from tests.integration.node.registry import BINARY
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.go_plugins import create_plugin
from tests.support.rclone import needs_rclone, pack_rclone
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, needs_rclone, pytest.mark.skipif(not BINARY, reason="needs a registry")]


@pytest.fixture(scope="module")
def registry(swarm):
    with run_lan_registry(swarm) as registry:
        yield registry


@pytest.fixture(scope="module")
def server(swarm, tmp_path_factory):
    """Provide the URL of a WebDAV server on the first host."""
    host, address = swarm[0], f"{swarm[0].address}:8080"
    directory = tmp_path_factory.mktemp("dav")
    enter = ("nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}")
    serve = ("rclone", "serve", "webdav", "--config=", f"--addr={address}", directory)
    with subprocess.Popen([*enter, *serve]) as process:
        try:
            wait_until(lambda: address in host.run("ss", "-ltn"), "the WebDAV server")
            yield f"http://{address}"
        finally:
            process.kill()


def push(host, name):
    host.docker("plugin", "push", name)
    host.docker("plugin", "rm", name)


def list_enabled(host):
    return {plugin["Name"]: plugin for plugin in host.get("/plugins") if plugin["Enabled"]}


def list_tasks(manager, service):
    with manager.api().api as api:
        return api.tasks({"service": service, "runtime": "plugin"})


def wait_for_status(manager, service, text):
    wait_until(lambda: text in str([task["Status"] for task in list_tasks(manager, service)]), text)


@pytest.fixture(scope="module")
def plugin(swarm, registry, tmp_path_factory):
    """Install rclone on all nodes, with the manual's plugin service."""
    manager, remote = swarm[0], f"{registry.host}/rclone:1"
    folder = pack_rclone(tmp_path_factory.mktemp("rclone") / "plugin")
    manager.docker("plugin", "create", remote, str(folder))
    push(manager, remote)
    shell.run(manager, f"PLUGIN={remote}\n" + example("plugins.md", "service"))
    wait_until(lambda: all(map(list_enabled, swarm)), "the plugin on all nodes", 90)


def test_service_keeps_its_data_on_three_nodes(swarm, plugin, server):
    manager, visited = swarm[0], []

    def has_moved_with_its_files():
        for host in swarm:
            for container in [] if host.hostname in visited[-2:] else host.get("/containers/json"):
                if files := host.docker("logs", container["Id"]).stdout.split():
                    visited.append(host.hostname)
                    assert files == sorted({*visited})
                    return True
        return False

    for commands in (example("volumes.md", "create"), *[example("volumes.md", "move")] * 3):
        if len(visited) == len(swarm):  # the last move returns to the first node
            manager.docker("node", "update", "--availability=active", visited[0])
        shell.run(manager, f"SERVER={server}\n" + commands)
        wait_until(has_moved_with_its_files, "the task on a new node", 60)
        wait_until(lambda: running_tasks(manager, "diary"), "the task's status")

    def list_mounting_hosts():
        return [host.hostname for host in swarm if host.get("/volumes/diary")["Status"]["Mounts"]]

    wait_until(lambda: list_mounting_hosts() == visited[:1], "the unmount on the drained nodes")
    assert manager.docker("service", "ls", "--format={{.Name}}").stdout == "diary\n"


def test_crashed_plugin_mounts_its_volume_again(swarm, server):
    host = next(host for host in swarm if host.get("/containers/json"))
    pids = map(int, run("ip", "netns", "pids", host.network.namespace(host.number)).split())

    os.kill(next(pid for pid in pids if read_cmdline(pid).startswith(b"/plugin\0")), signal.SIGKILL)

    driver = f"volume-driver=rclone,volume-opt=type=webdav,volume-opt=webdav-url={server}"
    mount = f"--mount=src=diary,dst=/data,{driver},volume-opt=dir-cache-time=0s"
    read = ("run", "--rm", "--network=none", mount, "busybox", "ls", "/data")
    wait_until(lambda: host.hostname in host.docker(*read, check=False).stdout, "the files")


@pytest.mark.soak
def test_stateful_stack_survives_restarts_and_moves_without_a_copy(swarm, plugin, server):
    manager = swarm[0]
    for host in swarm:
        manager.docker("node", "update", "--availability=active", host.hostname)
    db = {
        "image": "busybox",
        "command": ["sh", "-c", "test -e /d/id || hostname >/d/id; exec sleep 600"],
        "stop_signal": "KILL",
        "volumes": ["data:/d"],
        "deploy": {"labels": {"skep.stateful": "true"}, "restart_policy": {"delay": "1s"}},
    }
    options = {"type": "webdav", "webdav-url": server, "dir-cache-time": "0s"}
    volume = {"driver": "rclone", "driver_opts": options}
    stack = {"version": "3.8", "services": {"db": db}, "volumes": {"data": volume}}
    manager.docker("stack", "deploy", "-c", "-", "shop", stdin=json.dumps(stack).encode())

    def read_id(hosts):
        results = []

        def has_response():
            for host in hosts:
                for container in host.docker("ps", "-q", "-fname=shop_db").stdout.split():
                    if text := host.docker("exec", container, "cat", "/d/id", check=False).stdout:
                        results.append((host, text))
            return results

        wait_until(has_response, "the task's data", 90)
        return results[0]

    old, data = read_id(swarm)
    for end in (old.crash, old.stop):
        end()
        old.start()
        assert read_id([old]) == (old, data)

    new = next(host for host in swarm if host is not old)
    manager.skep("node", "drain", old.hostname)
    manager.skep("claim", "move", "shop_db.1", new.hostname)
    wait_until(lambda: "is missing" in manager.skep("claim", "ls"), "the rejection", 60)
    new.docker(
        "volume", "create", "-drclone", *(f"-o{k}={v}" for k, v in options.items()), "shop_data"
    )
    assert read_id([new]) == (new, data)
    manager.docker("service", "rm", "shop_db")


def test_removed_service_leaves_its_plugin_only_where_it_is_in_use(swarm):
    manager, *workers = swarm
    manager.docker("service", "rm", "diary")
    wait_until(lambda: not any(host.get("/containers/json?all=1") for host in swarm), "no tasks")
    for host in workers:
        host.docker("volume", "rm", "--force", "diary", "shop_data")

    manager.docker("service", "rm", "rclone")

    wait_until(lambda: not any(host.get("/plugins") for host in workers), "the plugin's removal")
    wait_until(lambda: "task.plugin_kept" in manager.log.read_text(), "the warning")
    assert [*list_enabled(manager)] == ["rclone:latest"]


def test_new_service_adopts_that_plugin_but_not_a_users(swarm, registry):
    manager, worker = swarm[0], swarm[2]
    create_plugin(worker, "rclone", "secret", "secretprovider")
    for host, state in zip(swarm, ("active", "drain", "active"), strict=True):
        manager.docker("node", "update", f"--availability={state}", host.hostname)
    before = list_enabled(manager)

    shell.run(manager, f"PLUGIN={registry.host}/rclone:1\n" + example("plugins.md", "service"))

    wait_for_status(manager, "rclone", "which a user has installed")
    wait_for_status(manager, "rclone", "running")
    assert list_enabled(manager) == before
    manager.docker("service", "rm", "rclone")


def test_plugin_is_upgraded_repaired_and_rolled_back(swarm, registry):
    manager, host = swarm[0], swarm[1]
    manager.docker("node", "update", "--availability=active", host.hostname)
    for tag, config in (("1", {}), ("2", {"pidhost": True})):
        create_plugin(manager, f"{registry.host}/keys:{tag}", "secret", "secretprovider", **config)
        push(manager, f"{registry.host}/keys:{tag}")

    def post(target, tag, **plugin):
        template = {
            "Runtime": "plugin",
            "PluginSpec": {"Name": "keys", "Remote": f"{registry.host}/keys:{tag}", **plugin},
            "Placement": {"Constraints": [f"node.hostname=={host.hostname}"]},
            "RestartPolicy": {"Delay": 200_000_000},
        }
        with manager.api().api as api:
            spec = {"Name": "keys", "TaskTemplate": template}
            return api.post(f"{api.base_url}/services/{target}", json=spec)

    def update(tag, query="", **plugin):
        def is_accepted():
            version = manager.get("/services/keys")["Version"]["Index"]
            response = post(f"keys/update?version={version}{query}", tag, **plugin)
            assert response.ok or "out of sequence" in response.text, response.text
            return response.ok

        wait_until(is_accepted, "the update")

    def wait_for_tag(tag):
        def is_running():
            plugin = list_enabled(host).get("keys:latest", {})
            states = [task["Status"]["State"] for task in list_tasks(manager, "keys")]
            return plugin.get("PluginReference", "").endswith(tag) and "running" in states

        wait_until(is_running, f"version {tag}", 60)
        return list_enabled(host)["keys:latest"]

    post("create", "1").raise_for_status()
    plugin_id = wait_for_tag("1")["Id"]
    update("2", Privileges=[{"Name": "host pid namespace", "Value": ["true"]}], Env=["PREFIX=a"])
    assert "PREFIX=a" in wait_for_tag("2")["Settings"]["Env"]
    update("1", "&rollback=previous")
    assert "PREFIX=a" not in wait_for_tag("1")["Settings"]["Env"]

    registry.stop()
    host.kill()
    host.start()
    host.docker("plugin", "disable", "keys")
    wait_for_status(manager, "keys", "was disabled")
    assert wait_for_tag("1")["Id"] == plugin_id

    registry.start()
    update("2")
    wait_for_status(manager, "keys", "incorrect privileges")
    assert list_enabled(host)["keys:latest"]["PluginReference"].endswith("1")
