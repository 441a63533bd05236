"""Containers, volumes and networks of two scopes on a cluster: docs/reference/entitlements.md."""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from skep.client.policy_file import read_policy_file
from tests.integration.cluster.access import (
    TLS_PORT,
    UserClient,
    apply_policy,
    connect,
    get_ca_file,
    log_in,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import tasks, wait_for_tasks
from tests.manual.pages import example
from tests.support.docker_plugins import CONFIGS, needs_plugins
from tests.support.waiting import wait_until

HAS_TLS = True
SLEEP = ("--stop-signal", "KILL", "busybox", "sleep", "600")
COMPOSE_FILE = """
services:
  app:
    image: busybox
    command: sleep 600
    stop_signal: SIGKILL
    volumes: [data:/data, /anonymous]
volumes: {data: {}}
"""


@dataclass(frozen=True)
class Teams:
    """alice, erin and the viewer vera are in the scope web; bob is in shop."""

    alice: UserClient
    erin: UserClient
    vera: UserClient
    bob: UserClient
    host_path: Path


@pytest.fixture(scope="module")
def teams(swarm: Cluster) -> Teams:
    manager = swarm[0]
    host_path = manager.root / "srv"
    host_path.mkdir()
    text = example("entitlements.md", "policy", {"/srv/web": str(host_path)})
    (manager.root / "access.yaml").write_text(text)
    policy = read_policy_file(str(manager.root / "access.yaml"), AccessPolicy)
    grants = [
        Grant(User="vera", Role="viewer", Scope="web"),
        Grant(User="bob", Role="deployer", Scope="shop"),
    ]
    shop = AccessScope(Name="shop", Managers=True, HostPaths=[f"{host_path}:ro"])
    scopes = [*policy.Scopes, shop]
    apply_policy(manager, replace(policy, Scopes=scopes, Grants=[*policy.Grants, *grants]))
    alice, erin, vera, bob = (log_in(manager, name) for name in ("alice", "erin", "vera", "bob"))
    for host in swarm:
        wait_until(
            lambda host=host: bob.request("GET", "/volumes", host=host)[0] == 200,  # type: ignore[misc] # bound
            "the logins to reach the node",
        )
    return Teams(alice, erin, vera, bob, host_path)


def refuse(user: UserClient, *args: str, host: Host | None = None) -> str:
    """Run a `docker` command that the policy must refuse, and return its error."""
    result = user.docker(*args, host=host, check=False)
    assert result.returncode != 0
    assert "permission denied" in result.stderr
    return result.stderr


def post_raw(user: UserClient, host: Host, target: str, body: bytes | Iterable[bytes]) -> int:
    """Send a body as it is, in chunks if it is not bytes; return the status."""
    context = ssl.create_default_context(cafile=get_ca_file(host))
    context.load_cert_chain(user.tls_dir / "cert.pem", user.tls_dir / "key.pem")
    with closing(http.client.HTTPConnection(host.address, TLS_PORT)) as connection:
        connection.sock = context.wrap_socket(connect(host, TLS_PORT), server_hostname=host.address)
        connection.request("POST", target, body, {"Content-Type": "application/json"})
        return connection.getresponse().status


def test_manual_example_runs_on_a_worker_but_not_on_a_manager(swarm: Cluster, teams: Teams) -> None:
    script = example("entitlements.md", "containers", {"/srv/web": str(teams.host_path)})

    assert "/data/ready" in teams.alice.run("sh", "-ec", script, host=swarm[1]).stdout
    assert "'nodes' and 'managers'" in refuse(teams.alice, "run", "busybox", "true")


@needs_plugins
def test_compose_runs_unchanged_and_stays_in_its_scope(swarm: Cluster, teams: Teams) -> None:
    worker, compose = swarm[1], ("compose", "-p", "web", "-f", "-")
    (teams.alice.config_dir / "cli-plugins").symlink_to(CONFIGS[-1] / "cli-plugins")
    teams.alice.docker(*compose, "up", "-d", stdin=COMPOSE_FILE, host=worker)

    assert "web-app-1" in teams.vera.docker("ps", host=worker).stdout
    assert teams.vera.request("GET", "/containers/web-app-1/attach/ws", host=worker)[0] == 403
    assert teams.bob.request("GET", "/info", host=worker)[1]["Containers"] == 0
    assert teams.bob.request("GET", "/volumes", host=worker)[1]["Volumes"] == []
    assert "web" not in str(teams.bob.request("GET", "/system/df", host=worker)[1])
    refuse(teams.bob, "run", "-v", "web_data:/data", "busybox", "true", host=worker)
    teams.alice.docker(*compose, "down", "-v", stdin=COMPOSE_FILE, host=worker)
    assert worker.docker("volume", "ls", "-q").stdout == ""


def test_default_bridge_connects_only_one_scope(swarm: Cluster, teams: Teams) -> None:
    worker = swarm[1]
    teams.alice.docker("run", "-d", "--name", "api", "busybox", "httpd", "-f", host=worker)
    networks = worker.get("/containers/api/json")["NetworkSettings"]["Networks"]
    probe = ("run", "--rm", "busybox", "nc", "-w", "1", networks["web.bridge"]["IPAddress"], "80")

    assert teams.erin.docker(*probe, host=worker, check=False).returncode == 0
    assert teams.bob.docker(*probe, host=worker, check=False).returncode == 1
    teams.alice.docker("rm", "-f", "api", host=worker)


def test_symbolic_link_does_not_get_around_host_paths(swarm: Cluster, teams: Teams) -> None:
    worker, path = swarm[1], teams.host_path
    teams.alice.docker(
        "run",
        "--rm",
        "-v",
        f"{path}:/p",
        "busybox",
        "ln",
        "-s",
        str(worker.root),
        "/p/link",
        host=worker,
    )
    volume = f"type=volume,dst=/p,volume-opt=type=none,volume-opt=o=bind,volume-opt=device={path}"

    for mount in (f"type=bind,src={path}/link,dst=/p", f"{volume}/link", f"{volume}/link/.."):
        assert "host-paths" in refuse(teams.alice, "run", "--mount", mount, "busybox", host=worker)
    subpath = f"{volume},src=web-path,volume-subpath=link"
    escape = teams.alice.docker(
        "run", "--rm", "--mount", subpath, "busybox", "ls", "/p", host=worker, check=False
    )
    assert (escape.stdout, "path escapes" in escape.stderr) == ("", True), escape.stderr
    teams.alice.docker("volume", "rm", "web-path", host=worker)


def test_image_cannot_make_a_read_only_host_path_writable(teams: Teams) -> None:
    """/x leads to /d until something is mounted there, and then to the volume at /a."""
    links = "mkdir -p /d /p/q/r; ln -s /p/q/r /d/e; ln -s /d /p/a; ln -s /d/e/../../a /x"
    teams.bob.docker("run", "--name", "links", "busybox", "sh", "-ec", links)
    teams.bob.docker("commit", "links", "shop-links")
    (teams.host_path / "readable").touch()
    mounts = ("-v", "shop-a:/a", "--mount", f"type=bind,src={teams.host_path},dst=/x,readonly")

    result = teams.bob.docker(
        "run",
        "--rm",
        "--init",
        *mounts,
        "shop-links",
        "sh",
        "-c",
        "ls /d; touch /d/new",
        check=False,
    )

    assert ("readable" in result.stdout, "Read-only" in result.stderr) == (True, True), result
    teams.bob.docker("rm", "links")
    teams.bob.docker("volume", "rm", "shop-a")


def test_bodies_are_judged_as_they_are_carried_out(swarm: Cluster, teams: Teams) -> None:
    def create(body: bytes | Iterable[bytes]) -> int:
        return post_raw(teams.alice, swarm[2], "/containers/create", body)

    body = b'{"Image":"busybox","HostConfig":{"Privileged":true}}'
    padded = b" " * (3 << 20) + body

    assert create(b"") == 400
    assert create(body.lower()) == create(padded) == create(iter([body[:30], body[30:]])) == 403
    assert create(body.replace(b"true", b'true,"privileged":false')) in {400, 403}
    assert create(body.replace(b'"Priv', b'"privileged":false,"Priv')) in {400, 403}
    assert swarm[2].get("/containers/json?all=1") == []


def test_stack_is_debugged_through_the_manager_and_removed(swarm: Cluster, teams: Teams) -> None:
    alice, bob = teams.alice, teams.bob
    stack_file = COMPOSE_FILE + "networks: {default: {attachable: true}}"
    alice.docker("stack", "deploy", "--resolve-image", "never", "-c", "-", "web", stdin=stack_file)
    [task] = wait_for_tasks(swarm[0], "web_app", 1)
    container = task["Status"]["ContainerStatus"]["ContainerID"]

    alice.docker("exec", container, "sh", "-c", "echo hello > /data/file")
    assert "hello" in alice.docker("cp", f"{container}:/data/file", "-").stdout
    alice.docker("logs", container)
    assert "PATH=(hidden)" in teams.vera.docker("inspect", "--type", "container", container).stdout
    refuse(bob, "exec", container, "true")
    for worker in swarm[1:]:  # only one of them knows the network
        lookup = ("run", "--rm", "--network", "web_default", "busybox", "nslookup", "web_app.")
        assert "10.0." in alice.docker(*lookup, host=worker, check=False).stdout
        assert "'use network'" in refuse(bob, *lookup, host=worker)
    assert "web_default" not in bob.docker("network", "ls").stdout
    refuse(bob, "network", "rm", "web_default")
    bob.docker("network", "prune", "-f")
    assert "web_default" in alice.docker("network", "ls").stdout
    wait_until(  # nodes release the addresses of removed containers in the background
        lambda: alice.docker("stack", "rm", "web", check=False).returncode == 0,
        "the stack's removal",
    )
    assert "web_default" not in alice.docker("network", "ls").stdout


def test_task_cannot_mount_another_scopes_volume(swarm: Cluster, teams: Teams) -> None:
    teams.bob.docker("volume", "create", "ledger", host=swarm[1])
    teams.alice.docker(
        "service", "create", "-d", "--no-resolve-image", "--name", "web_reader",
        "--constraint", f"node.hostname=={swarm[1].hostname}", "--restart-condition", "none",
        "--mount", "src=ledger,dst=/ledger", *SLEEP,
    )  # fmt: skip

    def is_rejected() -> bool:
        return "'use volume' on ledger" in json.dumps(tasks(swarm[0], "web_reader"))

    wait_until(is_rejected, "the node to reject the task")
    teams.alice.docker("service", "rm", "web_reader")


@contextmanager
def lend_stack(manager: Host) -> Iterator[Callable[[], None]]:
    """Add the stack `lent` to the scope web, and yield a function that hands it to shop."""
    policy = msgspec.convert(manager.get("/cluster/access"), AccessPolicy)

    def give_to(name: str) -> None:
        scopes = [
            replace(scope, Stacks=[*scope.stacks, "lent"]) if scope.Name == name else scope
            for scope in policy.Scopes
        ]
        apply_policy(manager, replace(policy, Scopes=scopes))

    give_to("web")
    try:
        yield lambda: give_to("shop")
    finally:
        apply_policy(manager, policy)


def test_bridge_stays_with_its_scope_when_a_stack_leaves(swarm: Cluster, teams: Teams) -> None:
    worker, alice, bob = swarm[2], teams.alice, teams.bob
    worker.docker("network", "rm", "web.bridge", check=False)
    with lend_stack(swarm[0]) as hand_over:
        alice.docker("run", "--rm", "--name", "lent-first", "busybox", "true", host=worker)
        alice.docker("run", "-d", "--name", "private", "busybox", "httpd", "-f", host=worker)

        hand_over()

        assert "web.bridge" not in bob.docker("network", "ls", host=worker).stdout
        refuse(bob, "run", "--rm", "--network", "web.bridge", "busybox", "true", host=worker)
        alice.docker("run", "--rm", "busybox", "nc", "-w", "1", "private", "80", host=worker)
        alice.docker("rm", "-f", "private", host=worker)


def test_container_with_a_volume_that_left_its_scope_cannot_be_entered(
    swarm: Cluster, teams: Teams
) -> None:
    worker, alice = swarm[2], teams.alice
    with lend_stack(swarm[0]) as hand_over:
        alice.docker("volume", "create", "lent_v", host=worker)
        alice.docker("run", "-d", "--name", "tools", "-v", "lent_v:/d", *SLEEP, host=worker)
        alice.docker("exec", "tools", "touch", "/d/f", host=worker)

        hand_over()

        for command in ("exec tools cat /d/f", "cp tools:/d/f -", "restart tools"):
            assert "'use volume' on lent_v" in refuse(alice, *command.split(), host=worker)
        assert alice.request("POST", "/containers/tools/attach?stream=1", host=worker)[0] == 403
        alice.docker("rm", "-f", "tools", host=worker)
        teams.bob.docker("volume", "rm", "lent_v", host=worker)


def test_worker_enforces_without_a_manager_also_after_a_restart(
    swarm: Cluster, teams: Teams
) -> None:
    manager, worker, _ = swarm
    teams.erin.docker("run", "-d", "--name", "agent", "--pid", "host", *SLEEP, host=worker)
    manager.freeze()
    try:
        worker.kill()
        worker.start()

        assert "host-namespaces" in refuse(teams.alice, "exec", "agent", "true", host=worker)
        assert "on agent" in refuse(teams.bob, "logs", "agent", host=worker)
        teams.alice.docker("run", "--rm", "busybox", "true", host=worker)
        teams.alice.docker("rm", "-f", "agent", host=worker)
    finally:
        manager.thaw()
