"""The audit log and authorization plugins on two managers and a worker, with their manual pages."""

from __future__ import annotations

import json
import secrets
import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from skep.api.plugins.discovery import PluginDirectories
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import UserClient, apply_policy, log_in, request_over_tls
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import wait_for_tasks
from tests.integration.node.syslog_server import SyslogServer
from tests.manual import shell
from tests.manual.pages import example
from tests.support.authorization_plugin import run_authorization_plugin
from tests.support.waiting import wait_until

MANAGERS = 2
HAS_TLS = True
SECRET = "hunter2"
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="shop"), AccessScope(Name="blog")],
    Grants=[Grant(User="alice", Role="admin", Scope="shop")],
)


@pytest.fixture(scope="module")
def alice(swarm: Cluster) -> UserClient:
    """Log the admin of `shop` in at the follower, and run `shop_web` on the worker."""
    apply_policy(swarm[0], POLICY)
    user = log_in(swarm[1], "alice")
    user.docker(
        "service", "create", "-d", "--no-resolve-image", "--name=shop_web", f"--env=KEY={SECRET}",
        "--stop-grace-period=0s", "busybox", "sleep", "1000",
    )  # fmt: skip
    wait_for_tasks(swarm[0], "shop_web", 1)
    return user


def search(host: Host, query: str, *fields: str) -> list[tuple[Any, ...]]:
    page = host.get(f"/cluster/audit?{query}")
    assert page["Warnings"] == []
    return [tuple(record[name] for name in fields) for record in reversed(page["Records"])]


def test_each_request_of_a_user_is_recorded_once(
    swarm: Cluster, alice: UserClient, tmp_path: Path
) -> None:
    [task] = wait_for_tasks(swarm[0], "shop_web", 1)

    alice.docker("exec", "-e", f"KEY={SECRET}", task["ID"], "sh", "-c", "exit 3", check=False)
    wait_until(lambda: len(search(swarm[0], "verb=exec")) == 2, "the end of the exec")
    alice.docker("cp", f"{task['ID']}:/etc/hosts", str(tmp_path))
    alice.docker("service", "logs", "shop_web")
    alice.docker("network", "create", "-d", "overlay", "shop_net")
    alice.docker("secret", "create", "shop_key", "-", stdin=SECRET)
    alice.request("POST", "/services/shop_web/rollout/promote")

    command = {"command": ["sh", "-c", "exit 3"]}
    container = f"shop_web.1.{task['ID']}"
    fields = ("Node", "Operation", "Object", "Details", "Result")
    assert search(swarm[0], "stack=shop", *fields) == [
        (
            "host0",
            "ServiceCreate",
            "shop_web",
            {"image": "busybox:latest", "revision": 1},
            "succeeded",
        ),
        ("host2", "ExecStart", container, command, "started"),
        ("host2", "ExecStart", container, {**command, "exit_code": 3}, "succeeded"),
        ("host2", "ContainerArchive", container, {"path": "/etc/hosts"}, "succeeded"),
        ("host1", "ServiceLogs", "shop_web", {}, "succeeded"),
        ("host0", "NetworkCreate", "shop_net", {}, "succeeded"),
        ("host0", "SecretCreate", "shop_key", {}, "succeeded"),
        ("host0", "RolloutControl", "shop_web", {"command": "promote"}, "failed"),
    ]
    assert {*search(swarm[1], "stack=shop", "User", "Credential", "From")} == {
        ("alice", "login", swarm[1].address)
    }
    assert search(swarm[0], "kind=network", "Node") == [("host0",)]
    for path in (path for host in swarm for path in (host.root / "data/audit").iterdir()):
        assert SECRET not in path.read_text()
    assert "command=promote" in shell.run(swarm[0], example("audit.md", "search"))


def test_exec_that_its_client_abandons_is_cancelled(swarm: Cluster, alice: UserClient) -> None:
    [task] = wait_for_tasks(swarm[0], "shop_web", 1)

    with alice.start("docker", "exec", task["ID"], "sh", "-c", "echo; sleep 1000") as process:
        process.stdout.readline()
        process.kill()

    query = "verb=exec&result=cancelled"
    wait_until(lambda: search(swarm[0], query, "User") == [("alice",)], "the end of the exec")


def test_logins_and_unknown_tokens_are_recorded(swarm: Cluster, alice: UserClient) -> None:
    request_over_tls(swarm[2], "GET", "/info", headers={"Authorization": f"Bearer {SECRET}"})

    fields = ("Node", "User", "Result")
    assert search(swarm[0], "operation=Login&operation=SystemInfo", *fields) == [
        ("host0", "alice", "succeeded"),
        ("host2", "", "refused"),
    ]


def test_admin_of_a_scope_sees_only_its_stacks(swarm: Cluster, alice: UserClient) -> None:
    swarm[2].docker("volume", "create", "--label=com.docker.stack.namespace=blog", "blog_data")
    alice.docker("volume", "rm", "blog_data", host=swarm[2], check=False)

    stacks = alice.skep("audit", "--format", "{{.Stack}}").stdout.split("\n")[:-1]

    assert {*stacks} == {"shop"}
    assert alice.request("GET", "/cluster/audit?stack=blog")[0] == 403
    assert alice.request("GET", "/skep/audit", host=swarm[2])[0] == 403
    assert search(swarm[0], "stack=blog", "User", "Verb", "Object", "Result") == [
        ("unix:root", "create", "blog_data", "succeeded"),
        ("alice", "delete", "blog_data", "refused"),
    ]


def test_records_of_a_node_come_from_its_objects(swarm: Cluster, alice: UserClient) -> None:
    worker = swarm[2]
    worker.docker("volume", "create", "-o", "o=bind", "-o", "type=none", "-o", "device=/srv", "srv")
    worker.docker("network", "create", "side")
    container_id = worker.docker(
        "create", "--name=peek", "-v", "/etc:/host", "-p", "8002:80", "--cap-add=SYS_ADMIN",
        f"--env=KEY={SECRET}", "busybox", "true",
    ).stdout.strip()  # fmt: skip
    worker.docker("update", "--pids-limit=9", container_id)
    worker.docker("network", "connect", "side", container_id)
    worker.docker("rm", "peek")

    entitlements = ["host-networking", "host-paths", "privileged"]
    references = ["host-path:/etc", "network:bridge", "port:8002/tcp"]
    assert search(swarm[0], "object=srv&object=peek&object=side", "Details") == [
        ({"references_added": ["host-path:/srv"], "entitlements": ["host-paths"]},),
        ({},),
        ({"image": "busybox", "references_added": references, "entitlements": entitlements},),
        ({"changed": ["+HostConfig.PidsLimit"], "entitlements": entitlements},),
        ({"container": container_id, "container_name": "peek"},),
        ({},),
    ]


def reload_plugins(host: Host, settings: str, names: list[str] | None) -> None:
    def has_reloaded() -> bool:
        info = host.docker("info", "-f", "{{json .Plugins.Authorization}}", check=False)
        return not info.stderr and info.returncode == 0 and json.loads(info.stdout) == names

    assert host.process is not None
    (host.root / "daemon.json").write_text(settings)
    host.process.send_signal(signal.SIGHUP)
    wait_until(has_reloaded, "the reload")


@contextmanager
def use_plugin(hosts: Cluster, name: str) -> Iterator[None]:
    """Turn a plugin on by a reload, and off again as local root would if it broke."""
    settings = example("authorization-plugins.md", "settings", {"my-policy": name})
    for host in hosts:
        reload_plugins(host, settings, [name])
    try:
        yield
    finally:
        for host in hosts:
            reload_plugins(host, "{}", None)


def test_plugins_see_forwarded_and_tunnelled_requests(swarm: Cluster, alice: UserClient) -> None:
    _, follower, worker = swarm
    [task] = wait_for_tasks(swarm[0], "shop_web", 1)
    name = f"skep-test-{secrets.token_hex(4)}"
    with (
        run_authorization_plugin(PluginDirectories().sockets / f"{name}.sock") as plugin,
        use_plugin([follower, worker], name),
    ):
        refusal = worker.docker("run", "--privileged", "busybox", "true", check=False).stderr
        output = worker.docker("run", "--rm", "busybox", "echo", "allowed").stdout
        output += alice.docker("exec", task["ID"], "echo", "entered").stdout
        plugin.decide = lambda call: {"Allow": "/services" not in call.request}
        forwarded = follower.docker("service", "ls", check=False).stderr
        plugin.decide = lambda _: {"Err": "broken"}
        broken = worker.docker("ps", check=False).stderr

    assert f"authorization denied by plugin {name}: no privileged containers" in refusal
    assert output == "allowed\nentered\n"
    assert "authorization denied" in forwarded
    assert f"plugin {name} failed with error: AuthZPlugin.AuthZReq: broken" in broken
    assert [
        (call.fields["User"], call.get_body()["Cmd"], "RequestPeerCertificates" in call.fields)
        for call in plugin.calls
        if call.method == "AuthZReq" and call.request.endswith("/exec")
    ] == [("alice", ["echo", "entered"], True), ("alice", ["echo", "entered"], False)]
    assert search(swarm[0], "operation=ContainerCreate&result=refused", "Node") == [("host2",)]


def test_records_outlive_a_kill_and_are_shipped_after_an_outage(
    swarm: Cluster, alice: UserClient, tmp_path: Path
) -> None:
    leader, _, worker = swarm
    address = {"tcp+tls://logs.example.com:6514": f"unix://{tmp_path}/log"}
    (worker.root / "daemon.json").write_text(example("audit.md", "ship", address))

    def list_shipped() -> list[str]:
        records = map(json.loads, server.texts)
        return [record["Object"] for record in records if record["Object"].startswith("kept")]

    worker.docker("volume", "create", "kept1")
    worker.kill()
    [warning] = leader.get("/cluster/audit?node=host2")["Warnings"]
    worker.start()
    wait_until(lambda: "not shipped" in str(worker.get("/skep/audit")["Warnings"]), "a warning")
    with closing(SyslogServer(tmp_path / "log")) as server:
        wait_until(lambda: list_shipped() == ["kept1"], "the record from before the kill")
        worker.docker("volume", "create", "kept2")
        wait_until(lambda: "kept2" in list_shipped(), "a new record")

    assert warning.startswith("host2: the records of its daemon could not be searched")
    assert list_shipped() == ["kept1", "kept2"]


def test_removal_of_the_policy_is_the_last_record(swarm: Cluster, alice: UserClient) -> None:
    swarm[1].skep("access", "rm")

    swarm[1].docker("secret", "rm", "shop_key", check=False)

    records = search(swarm[0], "node=host0&node=host1&limit=1", "Operation", "User", "From")
    assert records == [("AccessPolicyDelete", "unix:root", "host1")]
