"""privileges.md on three nodes: a leader, a follower, and a worker with userns-remap."""

from __future__ import annotations

import json
import os
import shutil
import signal
from collections.abc import Iterator
from http.client import IncompleteRead
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from skep.api.errors import SkepError
from skep.api.types.auth.access import AccessPolicy, AccessRole, AccessScope, Grant, RoleRule
from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.access import add_tls_ports, apply_policy, log_in
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.proxies import SYSTEM_MOUNTS
from tests.integration.cluster.services import create_service, load_busybox, tasks, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.subordinate_ids import assign_subordinate_ids
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

SLEEP = ("busybox", "sleep", "1d")
IN_SHOP = "--label=com.docker.stack.namespace=shop"
# Two ordinary device nodes stand in for GPUs.
CDI_SPEC = {
    "cdiVersion": "0.6.0",
    "kind": "nvidia.com/gpu",
    "devices": [
        {"name": name, "containerEdits": {"deviceNodes": [{"path": path, "hostPath": "/dev/zero"}]}}
        for name, path in (("0", "/dev/gpu0"), ("1", "/dev/gpu1"))
    ],
}

CREATE_MONITOR = """\
docker service create -d --stop-signal=KILL --name monitor \
    --label skep.host.namespaces=pid,uts \
    --label skep.host.devices=/dev/zero:/dev/sensor:r \
    busybox sleep 1d
"""
CREATE_WATCHER = """\
docker service create -d --stop-signal=KILL --name watcher --constraint node.role==manager \
    --label skep.socket.role=viewer --label 'skep.socket.scope=*' \
    busybox sleep 1d
"""


@pytest.fixture(scope="module")
def swarm() -> Iterator[Cluster]:
    with assign_subordinate_ids() as ids, hosts_on_a_lan(3) as hosts:
        leader, _, worker = hosts
        add_tls_ports(hosts)
        (leader.root / "cdi").mkdir()
        (leader.root / "cdi/gpu.json").write_text(json.dumps(CDI_SPEC))
        (leader.root / "daemon.json").write_text(example("privileges.md", "resources.json"))
        leader.flags = (*leader.flags, f"--cdi-spec-dir={leader.root}/cdi")
        worker.flags = (*worker.flags, f"--userns-remap={ids.user}")
        worker.root.chmod(0o711)
        create_swarm(hosts, managers=2, heartbeat="5s")
        load_busybox(hosts)
        yield hosts


def on(host: Host) -> str:
    return f"--constraint=node.hostname=={host.hostname}"


def reload(host: Host, config: str) -> None:
    (host.root / "daemon.json").write_text(config)
    host.process.send_signal(signal.SIGHUP)


def wait_for_error(manager: Host, service: str, text: str) -> None:
    def has_error() -> bool:
        return any(text in task["Status"].get("Err", "") for task in tasks(manager, service))

    wait_until(has_error, f"a task of {service} with the error {text}", 60)


def wait_for_container(manager: Host, service: str) -> dict[str, Any]:
    return wait_for_tasks(manager, service, 1)[0]["Status"]["ContainerStatus"]


def find_socket(container: dict[str, Any]) -> Path:
    """Return the path by which the host's root reaches the socket inside a container."""
    return Path(f"/proc/{container['PID']}/root/var/run/docker.sock")


def call(socket: Path, method: str, target: str, body: dict[str, Any] | None = None) -> Any:
    """Return a response's JSON, or the message of its error."""
    try:
        with connect_socket(socket).open(method, target, body=body) as response:
            return json.loads(response.read() or "null")
    except SkepError as error:
        return error.message


def list_services(socket: Path) -> set[str]:
    return {service["Spec"]["Name"] for service in call(socket, "GET", "/services")}


def test_task_runs_only_while_its_node_allows_its_privileges(swarm: Cluster) -> None:
    leader, follower, _ = swarm
    shell.run(leader, CREATE_MONITOR)
    wait_for_error(leader, "monitor", "(devices, host-namespaces) not allowed on 3 nodes")

    reload(follower, example("privileges.md", "daemon.json"))
    container = wait_for_container(leader, "monitor")
    script = "hostname; readlink /proc/self/ns/pid; head -c 3 /dev/sensor | wc -c"
    output = follower.docker("exec", container["ContainerID"], "sh", "-c", script).stdout
    assert output.split() == [follower.hostname, os.readlink("/proc/self/ns/pid"), "3"]
    assert "host-namespaces" in leader.docker("node", "inspect", "--pretty", "host1").stdout

    leader.docker("service", "update", "-d", "--label-add=skep.host.privileged=true", "monitor")
    wait_until(lambda: tasks(leader, "monitor")[-1]["DesiredState"] != "running", "a new task")
    container_id = wait_for_container(leader, "monitor")["ContainerID"]
    assert follower.inspect(container_id)["HostConfig"]["Privileged"]

    reload(follower, "{}")
    wait_for_error(leader, "monitor", "no longer allows the privileges")
    wait_until(lambda: not follower.docker("ps", "-q").stdout, "the container to stop")
    leader.docker("service", "rm", "monitor")


def test_tasks_get_different_reserved_gpus(swarm: Cluster) -> None:
    leader = swarm[0]

    def list_gpus(service: str, count: int) -> list[str]:
        statuses = [task["Status"] for task in wait_for_tasks(leader, service, count)]
        roots = [Path(f"/proc/{status['ContainerStatus']['PID']}/root") for status in statuses]
        return sorted(" ".join(sorted(p.name for p in root.glob("dev/gpu*"))) for root in roots)

    shell.run(leader, example("privileges.md", "reserved", {"-d ": "-d --stop-signal=KILL "}))
    create_service(leader, "render", "--label=skep.host.gpus=all", *SLEEP)

    assert list_gpus("train", 2) == ["gpu0", "gpu1"]
    assert list_gpus("render", 1) == ["gpu0 gpu1"]
    leader.docker("service", "rm", "train", "render")


def test_root_in_a_container_has_only_the_role_of_its_socket(swarm: Cluster) -> None:
    """There is no policy yet, and the follower forwards the writes."""
    leader, follower, _ = swarm
    shell.run(leader, CREATE_WATCHER)
    create_service(leader, "own", IN_SHOP, on(follower), "--label=skep.socket.role=viewer", *SLEEP)
    everywhere = find_socket(wait_for_container(leader, "watcher"))
    container = wait_for_container(leader, "own")
    in_shop = find_socket(container)

    assert list_services(everywhere) == {"watcher", "own"}
    assert list_services(in_shop) == {"own"}
    assert "service:own lacks the right" in call(in_shop, "DELETE", "/services/own")
    assert "lacks the right" in call(everywhere, "POST", "/containers/create", {"Image": "busybox"})
    assert "SWMTKN" not in str(call(everywhere, "GET", "/swarm"))
    inheriting = ("run", "--rm", "--volumes-from", container["ContainerID"], "busybox")
    follower.docker(*inheriting, "test", "!", "-e", "/var/run/docker.sock")

    with connect_socket(in_shop).open("GET", "/events") as events:
        leader.docker("service", "rm", "own", "watcher")
        with pytest.raises(IncompleteRead):
            events.read()
    sockets = follower.root / "exec/sockets"
    wait_until(lambda: not list(sockets.iterdir()), "the sockets to be deleted")


def test_socket_serves_a_remapped_user_across_a_crash_of_the_daemon(swarm: Cluster) -> None:
    leader, _, worker = swarm
    create_service(
        leader, "agent", on(worker), "--user=www", *SYSTEM_MOUNTS,
        f"--mount=type=bind,ro,src={Path(shutil.which('docker')).resolve()},dst=/docker",
        "--label=skep.socket.role=viewer", "--label=skep.socket.scope=*",
        "--label=skep.socket.path=/api.sock", "--env=DOCKER_HOST=unix:///api.sock", *SLEEP,
    )  # fmt: skip
    container_id = wait_for_container(leader, "agent")["ContainerID"]

    def run_docker(*args: str) -> str:
        result = worker.docker("exec", container_id, "/docker", *args, check=False)
        return result.stdout + result.stderr

    assert container_id in run_docker("ps", "--no-trunc")
    assert "service:agent lacks the right" in run_docker("pause", container_id)
    assert "not a swarm manager" in run_docker("service", "ls")

    worker.crash()
    worker.start()

    wait_until(lambda: container_id in run_docker("ps", "--no-trunc"), "the socket to answer")
    assert "lacks the right" in run_docker("kill", container_id)
    leader.docker("service", "rm", "agent")


def test_deployer_cannot_grant_more_than_they_have(swarm: Cluster) -> None:
    leader = swarm[0]
    rule = RoleRule(Verbs=["list", "watch"], Kinds=["service", "system"])
    policy = AccessPolicy(
        Scopes=[AccessScope(Name="shop", Managers=True)],
        Roles=[AccessRole(Name="reader", Rules=[rule])],
        Grants=[Grant(User="alice", Role="deployer", Scope="shop")],
    )
    apply_policy(leader, policy)
    alice = log_in(leader, "alice")
    create = ("service", "create", "-d", "--no-resolve-image", "--stop-signal=KILL", on(leader))
    wide = ("--label=skep.socket.role=viewer", "--label=skep.socket.scope=*")
    create_service(leader, "shop_wide", IN_SHOP, on(leader), *wide, *SLEEP)
    alice.docker(*create, "--name=shop_own", "--label=skep.socket.role=reader", *SLEEP)
    wide_id = wait_for_container(leader, "shop_wide")["ContainerID"]
    own = wait_for_container(leader, "shop_own")

    def refusal(*args: str) -> str:
        result = alice.docker(*args, check=False)
        assert result.returncode != 0
        return result.stderr

    update = ("service", "update", "-d", "--no-resolve-image")
    assert "in the whole cluster" in refusal(*create, *wide, *SLEEP)
    assert "skep.socket.role" in refusal(*update, "--label-add=skep.socket.role=admin", "shop_own")
    assert "'devices'" in refusal(*update, "--label-add=skep.host.gpus=all", "shop_own")
    assert "skep.socket.role" in refusal(*update, "--args=id", "shop_wide")
    assert "limited socket" in refusal("exec", wide_id, "true")
    alice.docker("exec", own["ContainerID"], "true")
    assert list_services(find_socket(own)) == {"shop_wide", "shop_own"}

    with connect_socket(find_socket(own)).open("GET", "/events") as events:
        apply_policy(leader, replace(policy, Roles=[]))
        with pytest.raises(IncompleteRead):
            events.read()

    assert "lacks the right 'list service'" in call(find_socket(own), "GET", "/services")
    problems = leader.get("/cluster/overview")["Problems"]
    assert [p["Name"] for p in problems if p["Reason"] == "socket-without-rights"] == ["shop_own"]
