"""A node outside any swarm: Docker's error messages, metrics, and `swarm init` and `leave`."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.leftovers import find_swarm_leftovers
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    """Provide a host with two addresses."""
    with hosts_on_a_lan(1) as (host,):
        host.run("ip", "addr", "add", "10.231.1.1/24", "dev", "eth0")
        host.flags = (*host.flags, "--metrics-addr", "127.0.0.1:9323")
        host.start()
        yield host


@pytest.mark.parametrize(
    "command",
    ["node ls", "service ls", "secret ls", "config ls", "swarm ca", "swarm join-token worker"],
)
def test_manager_commands_are_refused(host: Host, command: str) -> None:
    result = host.docker(*command.split(), check=False)

    assert result.returncode == 1
    assert (
        "Error response from daemon: This node is not a swarm manager. Use "
        '"docker swarm init" or "docker swarm join" to connect this node to swarm and try again.'
        in result.stderr
    )


def test_leave_is_refused_outside_a_swarm(host: Host) -> None:
    result = host.docker("swarm", "leave", check=False)

    assert result.stderr == "Error response from daemon: This node is not part of a swarm\n"


def test_init_with_several_addresses_requires_advertise_addr(host: Host) -> None:
    """The CLI appends its advice only if the message starts with Docker's words."""
    result = host.docker("swarm", "init", check=False)

    assert (
        result.stderr
        == "Error response from daemon: could not choose an IP address to advertise since this "
        "system has multiple addresses on interface eth0 (10.231.0.11 and 10.231.1.1) - specify "
        "one with --advertise-addr\n"
    )


def test_join_with_invalid_token_is_refused(host: Host) -> None:
    result = host.docker(
        "swarm",
        "join",
        "--token",
        "abc",
        "--advertise-addr",
        "10.231.0.11",
        "10.231.0.99",
        check=False,
    )

    assert "invalid join token" in result.stderr
    assert host.info()["LocalNodeState"] == "inactive"


def test_join_with_unreachable_manager_fails_and_leaves_no_state(host: Host) -> None:
    token = f"SWMTKN-1-{'1' * 50}-{'2' * 25}"

    result = host.docker(
        "swarm", "join", "--token", token, "--advertise-addr", "10.231.0.11", "10.231.0.11:2377",
        check=False,
    )  # fmt: skip

    assert "could not reach a manager at 10.231.0.11:2377: Connection refused" in result.stderr
    assert host.info()["LocalNodeState"] == "inactive"
    assert not (host.root / "data" / "swarm").exists()


def scrape_metrics(host: Host) -> dict[tuple[str, ...], float]:
    """Return the metric samples by name and label values; assert that none is duplicated."""
    text = host.run("busybox", "wget", "-q", "-O", "-", "http://127.0.0.1:9323/metrics")
    samples = [
        sample for family in text_string_to_metric_families(text) for sample in family.samples
    ]
    values = {(sample.name, *sample.labels.values()): sample.value for sample in samples}
    assert len(samples) == len(values)
    return values


def test_node_and_service_metrics_share_one_endpoint(host: Host) -> None:
    """A node without a manager still reports container and disk metrics."""
    before_init = scrape_metrics(host)
    host.docker("swarm", "init", "--advertise-addr", "10.231.0.11")
    load_busybox([host])
    create_service(host, "web", "--replicas", "2", "--network", "none", "busybox", "sleep", "1000")
    wait_for_tasks(host, "web", 2)

    in_swarm = scrape_metrics(host)

    host.docker("swarm", "leave", "--force")
    assert before_init["skep_disk_free_bytes", str(host.root / "data")] > 0
    assert before_init["engine_daemon_container_states_containers", "running"] == 0
    assert in_swarm["engine_daemon_container_states_containers", "running"] == 2
    assert in_swarm["skep_service_tasks_wanted", "web"] == 2
    assert in_swarm["skep_service_tasks_running", "web"] == 2
    days = (in_swarm["skep_certificate_end_timestamp_seconds",] - time.time()) / 86400
    assert 89 < days < 91


def test_last_manager_leaving_removes_all_swarm_resources(
    host: Host,
) -> None:
    """Standalone containers keep running, even one that was attached to an overlay network."""
    load_busybox([host])
    sleep = ("busybox", "sleep", "1000")
    host.docker("run", "-d", "--name", "mine", "--stop-timeout", "0", *sleep)
    before = host.leftovers()
    host.docker("swarm", "init", "--advertise-addr", "10.231.0.11")
    host.skep("cluster", "label", "skep.rebalance=auto")
    assert host.get("/swarm")["Spec"]["Labels"] == {"skep.rebalance": "auto"}
    host.docker("network", "create", "-d", "overlay", "--attachable", "net")
    host.docker("secret", "create", "word", "-", stdin=b"correct horse")
    create_service(
        host, "web", "--replicas", "2", "--network", "net", "--secret", "word", "-p", "80:80",
        "--mount", "type=volume,target=/anonymous", *sleep,
    )  # fmt: skip
    wait_for_tasks(host, "web", 2)
    host.docker("run", "-d", "--name", "guest", "--network", "net", "--stop-timeout", "0", *sleep)
    refused = host.docker("swarm", "leave", check=False)

    host.docker("swarm", "leave", "--force")

    assert "Removing the last manager erases all current state of the swarm" in refused.stderr
    assert {*host.docker("ps", "-a", "--format", "{{.Names}}").stdout.split()} == {"mine", "guest"}
    assert host.docker("volume", "ls", "-q").stdout == ""
    assert not find_swarm_leftovers(host)
    host.docker("rm", "-f", "guest")
    assert before == host.leftovers()
    host.docker("swarm", "init", "--advertise-addr", "10.231.0.11")
    assert host.docker("service", "ls", "-q").stdout == ""
    host.docker("swarm", "leave", "--force")
    host.docker("rm", "-f", "mine")
