"""SIGKILL a daemon while containers join and leave an overlay network: nothing may leak.

By default, some operations are killed once, at a middle step. With SKEP_TEST_EVERY_STEP set, every
operation is killed at every step, which takes five minutes.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.cluster.crashing_daemon import CrashingHost
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan import run
from tests.integration.cluster.overlay_tables import wait_for_correct_tables
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import create_swarm
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    SLEEP,
    create_network,
    http_get,
    run_container,
)
from tests.support.waiting import wait_until

SUBNET = "10.87.5.0/24"
STATIC_IP = "10.87.5.77"
ON_NET = ("--network", "crash_net", "--ip", STATIC_IP)
OPERATIONS = {
    "run": ("run", "-d", "--name", "late", "--stop-timeout", "0", *ON_NET, *SLEEP),
    "disconnect": ("network", "disconnect", "crash_net", "late"),
    "connect": ("network", "connect", "--ip", STATIC_IP, "crash_net", "late"),
    "rm": ("rm", "-f", "late"),
}
# The operations have 28, 9 and 46 steps.
MIDDLE_STEPS = {"run": 18, "connect": 5, "rm": 25}
EVERY_STEP = bool(os.environ.get("SKEP_TEST_EVERY_STEP"))
if EVERY_STEP:
    pytestmark = pytest.mark.timeout(1200)


@pytest.fixture(scope="module")
def pair() -> Iterator[tuple[CrashingHost, CrashingHost]]:
    """Provide a manager with the container `peer` on a network, and a worker with `old`.

    Teardown also checks for leaked attachments: the manager would refuse to remove the network.
    """
    with hosts_on_a_lan(2, CrashingHost) as hosts:
        manager, worker = hosts
        assert isinstance(manager, CrashingHost)
        assert isinstance(worker, CrashingHost)
        create_swarm(hosts, 1, heartbeat="5s")
        load_busybox(hosts)
        create_network(manager, "crash_net", "--attachable", "--subnet", SUBNET)
        run_container(manager, "peer", "--network", "crash_net", *SLEEP)
        run_container(worker, "old", "--network", "crash_net", *HOSTNAME_SERVER)
        yield manager, worker
        worker.docker("rm", "-f", "old", "late", check=False)
        manager.docker("rm", "-f", "peer")
        wait_until(
            lambda: manager.docker("network", "rm", "crash_net", check=False).returncode == 0,
            "the network to be free",
        )


@pytest.mark.parametrize("operation", list(OPERATIONS if EVERY_STEP else MIDDLE_STEPS))
def test_operation_is_atomic_when_the_daemon_is_killed(
    pair: tuple[CrashingHost, CrashingHost], operation: str
) -> None:
    """Afterwards kernel, engine and managers agree, and existing containers are untouched."""
    for step in range(1, 500) if EVERY_STEP else (MIDDLE_STEPS[operation],):
        if not crash_and_verify(pair, operation, step):
            assert EVERY_STEP, f"{operation} has fewer steps than {step}"
            break


def crash_and_verify(pair: tuple[CrashingHost, CrashingHost], operation: str, step: int) -> bool:
    """Kill the worker's daemon at a step and check recovery; False if the step is past the end."""
    manager, worker = pair
    prepare(worker, operation)
    before = inspect_or_none(worker, "old")
    worker.crash_at_step(step)
    result = worker.docker(*OPERATIONS[operation], check=False)
    if not worker.has_crashed():
        assert result.returncode == 0, result.stderr
        return False
    worker.start()
    if result.returncode == 0:
        assert has_taken_effect(worker, operation), f"{operation} was acknowledged"
    try:
        wait_for_recovery(manager, worker)
    except AssertionError as error:
        raise AssertionError(f"{operation}, step {step}: {error}") from error
    after = inspect_or_none(worker, "old")
    assert before is not None
    assert after is not None
    assert before["State"]["Pid"] == after["State"]["Pid"]
    return True


def wait_for_recovery(manager: CrashingHost, worker: CrashingHost) -> None:
    """Wait until the worker has no leaked resources and the overlay tables are correct."""
    net_id = str(manager.get("/networks/crash_net")["Id"])
    wait_for_correct_tables([manager, worker], net_id)
    try:
        wait_until(lambda: find_discrepancies(worker, net_id) == [], "the cleanup after the crash")
    except AssertionError as error:
        raise AssertionError(find_discrepancies(worker, net_id)) from error
    old, peer = inspect_or_none(worker, "old"), inspect_or_none(manager, "peer")
    assert old is not None
    assert peer is not None
    netns = Path(peer["NetworkSettings"]["SandboxKey"])
    assert http_get(netns, addresses(old)["crash_net"]) == old["Id"][:12]


def prepare(worker: CrashingHost, operation: str) -> None:
    """Put the container `late` into the state that the operation starts from.

    Its address is free only once the manager has learned that the previous holder is gone.
    """
    if operation == "run":
        worker.docker("rm", "-f", "late", check=False)
        return
    late = inspect_or_none(worker, "late")
    if late is None or not late["State"]["Running"]:

        def runs() -> bool:
            worker.docker("rm", "-f", "late", check=False)
            return worker.docker(*OPERATIONS["run"], check=False).returncode == 0

        wait_until(runs, "the address to be free")
        late = inspect_or_none(worker, "late")
    assert late is not None
    is_attached = "crash_net" in addresses(late)
    if is_attached and operation == "connect":
        worker.docker(*OPERATIONS["disconnect"])
    elif not is_attached and operation != "connect":
        wait_until(
            lambda: worker.docker(*OPERATIONS["connect"], check=False).returncode == 0,
            "the address to be free",
        )


def has_taken_effect(worker: CrashingHost, operation: str) -> bool:
    """Return whether the container is in the state that the operation leads to."""
    late = inspect_or_none(worker, "late")
    if late is None or operation == "rm":
        return late is None and operation == "rm"
    return bool(late["State"]["Running"]) and ("crash_net" in addresses(late)) != (
        operation == "disconnect"
    )


def inspect_or_none(host: CrashingHost, name: str) -> dict[str, Any] | None:
    """Return `docker inspect` of a container, or None if it does not exist."""
    result = host.docker("container", "inspect", name, check=False)
    matches: list[dict[str, Any]] = json.loads(result.stdout or "[]")
    return matches[0] if matches else None


def addresses(container: dict[str, Any]) -> dict[str, str]:
    """Return a container's addresses by network."""
    networks = container["NetworkSettings"]["Networks"]
    return {name: endpoint["IPAddress"] for name, endpoint in networks.items()}


def find_discrepancies(host: CrashingHost, net_id: str) -> list[str]:
    """Describe the leaked and the missing network resources of a host."""
    ids = host.docker("ps", "-q", "--no-trunc").stdout.split()
    containers = [
        container
        for container in (inspect_or_none(host, id_) for id_ in ids)
        if container is not None
    ]
    on_net = [container for container in containers if "crash_net" in addresses(container)]
    namespaces = {file.name for file in (host.root / "exec" / "overlay").iterdir()}
    outside = host.run("ip", "-o", "link", "show", "master", "docker_gwbridge")
    actual = {
        "sandboxes": len(host.leftovers()["netns"]),
        "networks": len(namespaces & {net_id}),
        "ports": len(list_veths(host, net_id)),
        "outside": len(outside.splitlines()),
        "bundles": len(host.leftovers()["bundles"]),
    }
    expected = {
        "sandboxes": len(containers) + 1,
        "networks": 1,
        "ports": len(on_net),
        "outside": len(containers) + 1,
        "bundles": len(containers),
    }
    problems = [
        f"{name}: {actual[name]}, not {expected[name]}"
        for name in actual
        if actual[name] != expected[name]
    ]
    for container in containers:
        netns = container["NetworkSettings"]["SandboxKey"]
        inside = run("nsenter", f"--net={netns}", "ip", "-o", "-4", "addr").splitlines()
        configured = {line.split()[3].partition("/")[0] for line in inside}
        if missing := {*addresses(container).values()} - {""} - configured:
            problems.append(f"{container['Name']} lacks {missing}")
        if container["Name"] == "/late" and STATIC_IP in configured - {
            *addresses(container).values()
        }:
            problems.append(f"{container['Name']} still has {STATIC_IP}")
    return problems


def list_veths(host: CrashingHost, net_id: str) -> list[str]:
    """Return the containers' veth links in the network's namespace."""
    netns = host.root / "exec" / "overlay" / net_id
    if not netns.exists():
        return []
    return run("nsenter", f"--net={netns}", "ip", "-o", "link", "show", "type", "veth").splitlines()
