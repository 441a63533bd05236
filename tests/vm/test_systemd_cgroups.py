"""Containers and services on cgroup v2, with systemd as init."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.stats.kernel_counters import KernelCounters, TaskProcess
from skep.process.clock import SystemClock
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node
from tests.manual.pages import example
from tests.support.waiting import wait_until
from tests.vm.guest import await_tasks, init_swarm, inspect, read_proc, run, shell, start

LIMIT_FILES = ("memory.max", "memory.swap.max", "cpu.max", "pids.max")


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with with_busybox(new_node()) as node:
        yield node
        node.docker("swarm", "leave", "--force", check=False)


def get_cgroup(node: Node, container: str) -> str:
    return read_proc(node, container, "cgroup").removeprefix("0::")


def reload_and_read_limits(node: Node, container: str) -> list[str]:
    shell(node, "systemctl daemon-reload; systemctl show --property Version")
    directory = Path(f"/sys/fs/cgroup{get_cgroup(node, container)}")
    return [(directory / name).read_text().split()[0] for name in LIMIT_FILES]


@pytest.mark.parametrize("runtime", ["runc", "crun"])
def test_limits_and_updates_survive_daemon_reload(node, runtime):
    container = start(node, f"--runtime {runtime} -m 64m --memory-swap 64m --cpus 0.5")

    assert get_cgroup(node, container).startswith(f"/system.slice/skep-{container}.scope")
    assert reload_and_read_limits(node, container) == [str(64 << 20), "0", "50000", "max"]
    shell(node, f"docker update -m 96m --memory-swap 128m --cpus 0.8 --pids-limit 50 {container}")
    assert reload_and_read_limits(node, container) == [str(96 << 20), str(32 << 20), "80000", "50"]
    shell(node, f"docker exec {container} sh -c 'echo >/dev/null'")


async def test_stats_top_pause_restart_and_removal_follow_the_scope(node):
    container, api = start(node, "-m 64m"), node.api().api
    directory = Path(f"/sys/fs/cgroup{get_cgroup(node, container)}")
    pid = inspect(node, container)["State"]["Pid"]
    task = TaskProcess("task", container, pid, 0, has_own_network=True)

    assert api.info()["CgroupDriver"] == "systemd"
    assert api.stats(container, stream=False)["memory_stats"]["limit"] == 64 << 20
    assert len(api.top(container)["Processes"]) == 1
    reading = await KernelCounters(lambda: [task], SystemClock()).read()
    assert 0 < reading.tasks["task"].memory_bytes < 64 << 20
    api.pause(container)
    reload_and_read_limits(node, container)
    assert "frozen 1" in (directory / "cgroup.events").read_text()
    api.unpause(container)
    api.restart(container, timeout=0)
    assert get_cgroup(node, container).endswith(directory.name)
    api.remove_container(container, force=True)
    assert container not in shell(node, "systemctl list-units --all --full --type scope")


def test_oom_kill_is_reported_although_systemd_removes_the_cgroup(node):
    container = shell(node, "docker create -m 16m busybox dd if=/dev/zero of=/dev/null bs=64M")
    api, reports = node.api().api, []

    for _ in range(10):
        api.start(container)
        api.wait(container)
        reports.append(inspect(node, container)["State"]["OOMKilled"])

    assert reports == [True] * 10
    killed = start(node)
    api.kill(killed)
    assert not inspect(node, killed)["State"]["OOMKilled"]


def test_cgroup_parent_is_a_slice_or_a_path(node):
    container = shell(node, example("security-profiles.md", "slice"))

    assert get_cgroup(node, container) == f"/apps.slice/skep-{container}.scope"
    assert Path("/sys/fs/cgroup/apps.slice/memory.max").read_text() == f"{1 << 30}\n"
    assert "0::/a/b/" in run(node, "--cgroup-parent /a/b --cgroupns host", "cat /proc/1/cgroup")


def test_running_containers_keep_their_cgroups_when_the_driver_changes(node):
    def restart(config: str) -> None:
        (node.root / "daemon.json").write_text(config)
        node.kill()
        node.start()

    def update(container: str) -> str:
        shell(node, f"docker update --pids-limit 40 {container}; docker exec {container} true")
        return reload_and_read_limits(node, container)[-1]

    in_scope = start(node)
    restart('{"exec-opts": ["native.cgroupdriver=cgroupfs"]}')
    assert update(in_scope) == "40"
    in_path = start(node)
    restart("{}")

    assert (update(in_path), get_cgroup(node, in_path)) == ("40", f"/skep/{in_path}")
    node.docker("restart", "-t0", in_path)
    assert get_cgroup(node, in_path) == f"/system.slice/skep-{in_path}.scope"
    assert not Path(f"/sys/fs/cgroup/skep/{in_path}").exists()


def test_service_with_a_secret_is_deployed_and_updated(node):
    init_swarm(node)
    commands = """
    echo hidden | docker secret create key -
    docker service create -d --name web --replicas 2 --secret key --limit-memory 64m -e V=1 \
        -p 8080:80 --no-resolve-image --stop-signal KILL busybox \
        sh -c 'echo $V $(cat /run/secrets/key) >/tmp/index.html; exec httpd -f -h /tmp'
    """
    fetch, api = "timeout 20 busybox wget -qO- http://127.0.0.1:8080 || true", node.api().api
    shell(node, commands)
    old = await_tasks(node, "web", 2)
    wait_until(lambda: shell(node, fetch) == "1 hidden", "the first version")

    shell(node, "docker service update -d --no-resolve-image --env-add V=2 web")
    wait_until(
        lambda: api.inspect_service("web").get("UpdateStatus", {}).get("State") == "completed",
        "the rolling update",
    )

    assert shell(node, fetch) == "2 hidden"
    for container in await_tasks(node, "web", 2):
        assert container not in old
        assert get_cgroup(node, container) == f"/system.slice/skep-{container}.scope"
        assert reload_and_read_limits(node, container)[0] == str(64 << 20)
        assert read_proc(node, container, "attr/current") == "skep-default (enforce)"
    (node.root / "stack.yml").write_text(example("security-profiles.md", "service"))
    shell(node, "skep stack deploy -c stack.yml shop")
    assert read_proc(node, await_tasks(node, "shop_worker")[0], "attr/current") == "unconfined"
