"""A cluster of an earlier release is upgraded node by node, while its services run."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from skep.api.behavior_changes.v0_3 import ROLLOUT_STATES
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.formats import CLUSTER_SCHEMA
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster.access import add_tls_ports, apply_policy, call_as_root, log_in
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import (
    UpgradableHost,
    cache_release,
)
from tests.integration.cluster.services import (
    container_ids,
    create_service,
    load_busybox,
    running_tasks,
    tasks,
    wait_for_tasks,
)
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.swarm import (
    configs,
    create_swarm,
    leader_of,
    nodes,
    wait_for_managers,
    wait_for_node_state,
    wait_until_settled,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

SERVER = ("busybox", "sh", "-c", "mkdir /w; echo hello > /w/index.html; exec httpd -f -p 80 -h /w")
PORT = 8080
# As the manual advises: on a busy machine a restart can outlast three default heartbeats.
HEARTBEAT = "1m"
# Release 0.2.0 cannot read this schedule.
CREATE_DAILY_JOB = (
    "service", "create", "-d", "--no-resolve-image", "--mode=replicated-job",
    "--label=skep.schedule=@daily", "busybox",
)  # fmt: skip
_WRITE_INTERVAL_S = 0.1


@pytest.fixture
def first_release() -> Path:
    """Provide a directory with release 0.1.0."""
    return cache_release("0.1.0")


@pytest.fixture
def second_release() -> Path:
    """Provide a directory with release 0.2.0."""
    return cache_release("0.2.0")


class ConfigWriter:
    """Writes one config after another, at the managers that are not being upgraded."""

    def __init__(self, managers: Sequence[Host]) -> None:
        self.managers = list(managers)
        self.acknowledged: set[str] = set()
        self._stop_event = threading.Event()

    def run(self) -> None:
        number = 0
        while not self._stop_event.wait(_WRITE_INTERVAL_S):
            number += 1
            name = f"w{number}"
            manager = self.managers[number % len(self.managers)]
            if manager.docker("config", "create", name, "/etc/hosts", check=False).returncode == 0:
                self.acknowledged.add(name)

    @contextmanager
    def in_background(self) -> Iterator[None]:
        thread = threading.Thread(target=self.run)
        thread.start()
        try:
            yield
        finally:
            self._stop_event.set()
            thread.join()


def _schema(manager: Host) -> int:
    schema: int = manager.get("/cluster/status")["Schema"]
    return schema


@pytest.mark.timeout(600)  # six restarts of daemons, each waited for
def test_nodes_are_upgraded_one_by_one_while_services_run(first_release: Path) -> None:
    """Managers and workers of both releases interoperate, and one is downgraded in between."""
    with hosts_on_a_lan(4, partial(UpgradableHost, program=first_release)) as hosts:
        create_swarm(hosts, managers=3, heartbeat=HEARTBEAT)
        load_busybox(hosts)
        *managers, worker = hosts
        create_service(managers[0], "web", "--mode", "global", "-p", f"{PORT}:80", *SERVER)
        wait_for_tasks(managers[0], "web", 4)
        before = container_ids(hosts)
        writer = ConfigWriter(managers)
        leader = leader_of(managers)
        order = [worker, *(host for host in managers if host is not leader), leader]
        netns = Path("/run/netns", worker.network.namespace(worker.number))

        def change(host: UpgradableHost, program: Path | None) -> None:
            writer.managers = [node for node in managers if node is not host]
            host.change_release(program)
            wait_for_managers(writer.managers[0], 3)
            wait_for_node_state(writer.managers[0], host, "Ready")

        with steady_load(netns, managers[0].address, PORT, 10) as stats, writer.in_background():
            for host in order[:3]:
                change(host, None)
            change(order[2], first_release)
            for host in order[2:]:
                change(host, None)

        assert stats.lost == []
        assert writer.acknowledged
        for manager in managers:
            assert writer.acknowledged <= configs(manager)
        assert before == container_ids(hosts)
        # Only the new schema stores service history.
        wait_until(lambda: _schema(managers[0]) == CLUSTER_SCHEMA, "the new schema")
        managers[0].docker("service", "update", "-d", "--env-add", "ROUND=2", "web")
        rows = managers[1].skep("service", "history", "web").splitlines()
        assert [re.split("  +", row)[0] for row in rows[1:]] == ["2 (current)", "1"]
        assert f"root@{managers[0].hostname}" in rows[1]


def _rollout(manager: Host) -> tuple[str, int]:
    status = manager.get("/services/web/rollout")
    return status["State"], status["Share"]


def _update_state(manager: Host) -> str:
    return str(manager.get("/services/web")["UpdateStatus"]["State"])


def _node_level(host: Host) -> str:
    return str(host.get("/skep/compatibility")["Level"])


@pytest.mark.timeout(600)  # five restarts of daemons, each waited for
def test_paused_canary_of_the_second_release_survives_the_upgrade(second_release: Path) -> None:
    """One manager returns to 0.2.0 in between; the new version completes rollout and rotation."""
    with hosts_on_a_lan(3, partial(UpgradableHost, program=second_release)) as hosts:
        create_swarm(hosts, managers=3, heartbeat=HEARTBEAT)
        load_busybox(hosts)
        first = hosts[0]
        first.docker("secret", "create", "token", "-", stdin=b"first")
        labels = ("strategy=canary", "steps=50:pause,100", "bake=1s")
        flags = [f"--label=skep.rollout.{label}" for label in labels]
        create_service(first, "web", "--replicas=2", "-p", f"{PORT}:80", *flags, *SERVER)
        create_service(
            first, "user", "--secret=token", "--constraint=node.hostname==host0", *SERVER
        )
        wait_for_tasks(first, "web", 2)
        wait_for_tasks(first, "user", 1)
        first.docker("service", "update", "-d", "--env-add", "ROUND=2", "web")
        wait_until(lambda: _rollout(first) == ("paused", 50), "the canary's pause", 60)
        before = container_ids(hosts)
        report = first.skep("upgrade", "--check")
        assert f"{ROLLOUT_STATES.after}. Affected: web." in report.partition("apply with")[0]
        assert "Wrote before.bak" in shell.run(first, example("upgrades.md", "upgrade-backup"))
        leader = leader_of(hosts)
        follower, other = (host for host in hosts if host is not leader)
        netns = Path("/run/netns", follower.network.namespace(follower.number))

        with steady_load(netns, other.address, PORT, 10) as stats:
            for host, program in (
                (follower, None), (follower, second_release), (follower, None),
                (other, None), (leader, None),
            ):  # fmt: skip
                host.change_release(program)
                wait_for_managers(host, 3)
                wait_for_node_state(host, host, "Ready")
                if program is None and host is not leader:
                    assert (
                        "newer version of Skep"
                        in host.docker(*CREATE_DAILY_JOB, check=False).stderr
                    )
                    assert len(host.skep("rollout", "status", "web").splitlines()) == 1
                    refusal = shell.run(host, "skep compatibility set 0.3.0", exit_code=1)
                    assert "newer version of Skep" in refusal

        assert stats.lost == []
        assert container_ids(hosts) == before
        assert _rollout(first) == ("paused", 50)
        wait_until(lambda: _schema(first) == CLUSTER_SCHEMA, "the new schema")
        first.docker(*CREATE_DAILY_JOB)
        first.docker("service", "update", "-d", "--label-add=team=shop", "web")
        assert _update_state(first) == "paused"
        assert "level is 0.2.0" in shell.run(first, example("upgrade.md", "set"))
        assert _update_state(first) == "updating"
        wait_until(
            lambda: {_node_level(host) for host in hosts} == {NEWEST_LEVEL}, "the nodes' levels"
        )
        apply_policy(first, AccessPolicy())  # the rollout and the rotation end under a policy
        wait_until(lambda: "administrator" in leader.skep("auth", "whoami"), "the policy", 60)
        first.skep("rollout", "promote", "web")
        (first.root / "token").write_text("second")
        first.skep("secret", "rotate", "token", str(first.root / "token"))
        assert first.skep("secret", "history", "-q", "token").split() == ["2", "1"]
        wait_until(lambda: _rollout(first)[0] == "completed", "the rollout's end", 60)

        def has_new_secret() -> bool:
            ids = first.docker("ps", "-q", "--filter=name=^user").stdout.split()
            reads = (first.docker("exec", i, "cat", "/run/secrets/token", check=False) for i in ids)
            return [read.stdout for read in reads] == ["second"]

        wait_until(has_new_secret, "the rotated secret", 60)


@pytest.mark.timeout(600)  # five restarts of daemons, each waited for
def test_cluster_of_the_third_release_keeps_its_tasks_and_its_behavior(tmp_path: Path) -> None:
    """One manager returns to 0.3.0 in between, and the last to be upgraded is a worker."""
    release = cache_release("0.3.0")
    with hosts_on_a_lan(3, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=2, heartbeat=HEARTBEAT)
        load_busybox(hosts)
        first, second, worker = hosts
        labels = ("strategy=canary", "steps=50:pause,100", "bake=1s")
        flags = [f"--label=skep.rollout.{label}" for label in labels]
        create_service(first, "web", "--replicas=3", "-p", f"{PORT}:80", *flags, *SERVER)
        wait_for_tasks(first, "web", 3)
        first.docker("service", "update", "-d", "--env-add", "ROUND=2", "web")
        wait_until(lambda: _rollout(first) == ("paused", 50), "the canary's pause", 60)
        before = container_ids(hosts)
        check = first.skep("upgrade", "--check")
        assert f"is 0.3.0. These changes wait for `skep compatibility set {NEWEST_LEVEL}`" in check
        changes = [line for line in check.splitlines() if line.startswith("- ")]
        assert {change.rpartition(". Affected: ")[2] for change in changes} == {"web."}
        assert "a new stack gets the defaults 0.3.0" in check
        file = tmp_path / "new.yml"
        file.write_text("services: {app: {image: busybox}}")
        plan = f"skep stack plan --resolve-image never -c {file} new"

        for host, program in ((second, None), (second, release), (second, None), (first, None)):
            assert _schema(first) == 3
            assert "the new stack new gets the defaults 0.3.0" in shell.run(second, plan)
            host.change_release(program)
            wait_for_managers(host, 2)
            wait_for_node_state(host, host, "Ready")
            assert _update_state(host) == "updating"
        wait_until(lambda: _schema(first) == CLUSTER_SCHEMA, "the new schema")

        assert "the new stack new gets the defaults 0.3.0" in shell.run(second, plan)
        assert "defaults 0.3.0" not in shell.run(second, f"{plan} --defaults 0.4.0")
        assert container_ids(hosts) == before
        assert first.skep("compatibility", "show", "-q") == "0.3.0\n"
        state_id = first.get("/services/web/rollout")["StateID"]
        refusal = shell.run(second, "skep rollout promote --state 0123 web", exit_code=1)
        assert "has changed since you looked" in refusal
        second.skep("rollout", "promote", "--state", state_id, "web")
        first.skep("rollout", "status", "--timeout=2m", "web")
        worker.change_release(None)
        assert _node_level(worker) == "0.3.0"


@pytest.mark.timeout(300)  # a restart of a daemon
def test_newer_label_of_a_stack_does_not_reach_a_leader_of_the_third_release(
    tmp_path: Path,
) -> None:
    release = cache_release("0.3.0")
    with hosts_on_a_lan(3, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=3, heartbeat=HEARTBEAT)
        load_busybox(hosts)
        leader = leader_of(hosts)
        upgraded = next(host for host in hosts if host is not leader)
        upgraded.change_release(None)
        wait_for_managers(upgraded, 3)
        assert leader_of(hosts) is leader
        file = tmp_path / "new.yml"
        file.write_text("services: {app: {image: busybox, x-skep: {dns.early: on}}}")

        for action in ("plan", "deploy"):
            command = f"skep stack {action} --resolve-image never -c {file} new 2>&1"
            refusal = shell.run(upgraded, command, exit_code=1)
            assert "(label skep.dns.early) need a newer version of Skep" in refusal
        assert leader.docker("service", "ls", "-q").stdout == ""

        # A Compose file gets no newer label from the client.
        compose = tmp_path / "compose.yaml"
        compose.write_text("services: {app: {image: busybox, command: sleep 1d}}")
        shell.run(upgraded, f"cd {tmp_path}; skep stack deploy --resolve-image never shop")

        create_service(leader, "web", "--label=skep.dns.early=auto", *SERVER)
        upgraded.docker("service", "update", "-d", "--env-add=ROUND=2", "web")


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_access_policy_reaches_a_worker_of_the_second_release_at_its_upgrade(
    second_release: Path,
) -> None:
    """The worker runs a scope's tasks before and after; a volume of 0.2.0 has no owner."""

    def build_policy(*volumes: str) -> AccessPolicy:
        return AccessPolicy(
            Scopes=[AccessScope(Name="shop", Volumes=[*volumes])],
            Grants=[Grant(User="alice", Role="deployer", Scope="shop")],
        )

    with hosts_on_a_lan(2, partial(UpgradableHost, program=second_release)) as hosts:
        create_swarm(hosts, managers=1, heartbeat=HEARTBEAT)
        load_busybox(hosts)
        manager, worker = hosts
        stack = "com.docker.stack.namespace=shop"
        create_service(
            manager, "shop_db", "--no-resolve-image", "--constraint=node.role==worker",
            f"--label={stack}", f"--container-label={stack}", "--mount=src=rows,dst=/rows",
            "--restart-delay=1s", *SERVER,
        )  # fmt: skip
        wait_for_tasks(manager, "shop_db", 1)
        add_tls_ports(hosts)
        manager.change_release(None)
        wait_for_managers(manager, 1)
        wait_until(lambda: "0.2.0" not in nodes(manager)["host0"]["EngineVersion"], "its agent", 60)
        wait_until(lambda: _schema(manager) == CLUSTER_SCHEMA, "the new schema")

        change = call_as_root(manager, "POST", "/cluster/access", build_policy())
        assert "not enforced on host1" in str(change["Warnings"])
        assert "the volume rows, which has no stack label" in str(change["Warnings"])

        def count_restarts() -> list[int]:
            return [task["Spec"]["ForceUpdate"] for task in running_tasks(manager, "shop_db")]

        alice = log_in(manager, "alice")
        restart = ("service", "update", "--detach", "--force", "shop_db")
        alice.docker(*restart)
        wait_until(lambda: count_restarts() == [1], "the restarted task", 40)
        before = container_ids([worker])

        worker.change_release(None)

        wait_until(lambda: "administrator" in worker.skep("auth", "whoami"), "the policy", 60)
        assert alice.docker("ps", "-q", "--no-trunc", host=worker).stdout == before[0]
        alice.docker(*restart)
        wait_until(lambda: "owns nor lists" in str(tasks(manager, "shop_db")), "a rejection", 60)
        apply_policy(manager, build_policy("rows"))
        wait_until(lambda: count_restarts() == [2], "the restarted task", 40)


@pytest.mark.timeout(600)  # four restarts of daemons, each waited for
@pytest.mark.parametrize(("version", "schema"), [("0.4.0", 4), ("0.5.0", 5)])
def test_cluster_deploys_while_its_managers_are_mixed(
    version: str, schema: int, tmp_path: Path
) -> None:
    """One manager returns to its release after a deploy through this version."""
    release = cache_release(version)
    file = tmp_path / "app.yml"
    file.write_text(
        "services: {app: {image: busybox, command: [sleep, 1d], stop_signal: SIGKILL,"
        " deploy: {mode: global, update_config: {monitor: 1s}}}}"
    )
    deploy = f"skep stack deploy --resolve-image never -c {file} mixed"
    with hosts_on_a_lan(2, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=2, heartbeat=HEARTBEAT)
        load_busybox(hosts)
        first, second = hosts

        def change(host: UpgradableHost, program: Path | None) -> None:
            assert _schema(first) == schema
            host.change_release(program)
            wait_until_settled(hosts, managers=2)

        change(second, None)
        # The older manager could not decode the new level, or a stack with it as its defaults.
        for command in (
            f"skep compatibility set {NEWEST_LEVEL}",
            f"{deploy} --defaults {NEWEST_LEVEL}",
        ):
            assert "need a newer version of Skep" in shell.run(second, command, exit_code=1)
        shell.run(second, deploy)
        before = container_ids(hosts)
        for host, program in ((second, release), (second, None), (first, None)):
            change(host, program)
        wait_until(lambda: _schema(first) == CLUSTER_SCHEMA, "the new schema")

        assert "has no changes" in shell.run(first, deploy)
        assert all(before)
        assert container_ids(hosts) == before
        assert first.skep("compatibility", "show", "-q") == f"{version}\n"
