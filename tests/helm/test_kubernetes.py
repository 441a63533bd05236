"""The chart on a real Kubernetes: `make helm-test`. The tests share a cluster and run in order."""

from __future__ import annotations

import os

import pytest

from tests.helm.kubernetes import CHART, MACHINES, kubernetes
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.skipif("SKEP_KUBERNETES_TESTS" not in os.environ, reason="run by make helm-test"),
    pytest.mark.timeout(1800),
]


@pytest.fixture(scope="module")
def cluster():
    with kubernetes() as cluster:
        cluster.helm("install", "--dry-run=server", "skep", CHART)
        cluster.install()
        yield cluster


def wait_for_managers(cluster, count):
    """Wait until the swarm has exactly `count` managers and all agents, all of them ready."""
    expected = ["Ready/"] * len(MACHINES) + ["Ready/Leader"] + ["Ready/Reachable"] * (count - 1)
    listing = ("node", "ls", "--format={{.Status}}/{{.ManagerStatus}}")
    wait_until(
        lambda: expected == sorted(cluster.docker(*listing, check=False).split()), "the nodes", 300
    )


def tasks(cluster):
    return sorted(cluster.docker("service", "ps", "-q", "web").split())


def fetch_page(cluster):
    address = f"http://{cluster.address('skep-web')}/key"
    return cluster.host.run("curl", "-s", "-m5", "--noproxy", "*", address, check=False)


def test_managers_and_agents_form_a_swarm(cluster):
    wait_for_managers(cluster, 3)

    assert "Succeeded" in cluster.helm("test", "skep")


def test_service_with_a_secret_answers_at_its_published_port(cluster):
    for machine in MACHINES:
        socket = f"/proc/{cluster.host.inspect(machine)['State']['Pid']}/root/run/skep/skep.sock"
        cluster.host.run(
            "docker", f"-H=unix://{socket}", "load", f"-i={cluster.shared}/busybox.tar"
        )
    (cluster.shared / "key").write_text("hello")
    cluster.docker("secret", "create", "key", f"{cluster.shared}/key")

    cluster.docker("service", "create", "-d", "--name=web", "--replicas=2", "--secret=key",
                   "-p=8080:80", "--no-resolve-image",
                   "busybox", "httpd", "-fh", "/run/secrets")  # fmt: skip
    cluster.install(
        *(f"published[0].{setting}" for setting in ("name=web", "port=8080", "type=NodePort"))
    )

    wait_until(lambda: all(fetch_page(cluster) == "hello" for _ in range(20)), "the service", 120)


def test_upgrade_of_managers_loses_no_write_and_no_task(cluster):
    before = tasks(cluster)

    report = cluster.roll_managers()

    wait_for_managers(cluster, 3)
    assert report["written"]
    assert set(report["written"]) <= set(
        cluster.docker("config", "ls", "--format={{.Name}}").split()
    )
    assert before == tasks(cluster)


def test_upgrade_of_agents_leaves_tasks_running(cluster):
    before = tasks(cluster)

    cluster.install("agents.annotations.rolled=once")

    wait_for_managers(cluster, 3)
    assert before == tasks(cluster)
    assert {fetch_page(cluster) for _ in range(20)} == {"hello"}


def test_first_manager_joins_again_after_the_loss_of_its_volume(cluster):
    before = cluster.docker("node", "ls", "-q", "-f=name=skep-0").strip()

    cluster.kubectl("delete", "pvc/state-skep-0", "pod/skep-0")

    cluster.install()
    wait_for_managers(cluster, 3)
    assert before not in cluster.docker("node", "ls", "-q")
    assert "web" in cluster.docker("service", "ls")


def test_locked_managers_recover_after_the_loss_of_all_pods(cluster):
    cluster.kubectl("delete", "pod", "skep-0", "skep-1", "skep-2", "--now")

    cluster.install()

    wait_for_managers(cluster, 3)
    wait_until(lambda: fetch_page(cluster) == "hello", "the service", 120)


def test_managers_are_retired_and_added_again(cluster):
    for count in (1, 3):
        cluster.install(f"managers.replicas={count}")

        wait_for_managers(cluster, count)
        assert "Succeeded" in cluster.helm("test", "skep")


def test_reinstalled_release_keeps_its_state(cluster):
    cluster.helm("uninstall", "--wait", "--cascade=foreground", "skep")

    cluster.install()

    wait_for_managers(cluster, 3)
    assert "web" in cluster.docker("service", "ls")
