"""No sequence of faults gives an exclusive volume to two nodes or writers, or leaves it stuck."""

from __future__ import annotations

import random
from contextlib import closing, suppress

import pytest

from agent.volumes import node_volumes
from agent.volumes.core.steps import build_report
from manager.nodes.operations import remove_node
from manager.orchestrator.core.actions import RejectTask
from manager.orchestrator.core.apply_actions import apply_action
from manager.services.remove import remove_service
from manager.volumes import loop
from manager.volumes.core import calls, publications
from skep.api.cluster_errors import StaleVersion
from tests.stateful.cluster import NODES
from tests.stateful.volumes import VolumeCluster

MODES = {"disk": ("single", "none"), "local": ("single", "all"), "share": ("multi", "onewriter")}
STEPS = 50


def inject_fault(cluster, rng):
    node, name = rng.choice(NODES), rng.choice([*MODES])
    agent = cluster.agents[node]
    match rng.choice(
        [
            "leader",
            "daemon",
            "cut",
            "power",
            "return",
            "return",
            "exit",
            "update",
            "drain",
            "remove",
        ]
    ):
        case "leader":
            cluster.replace_leader(rng.uniform(0, 3), from_snapshot=True)
        case "daemon":
            agent.restart_daemon()
            agent.connect(cluster.leader)
        case "cut":
            cluster.cut_off(node, loses_power=False)
        case "power":
            agent.lose_power()
            cluster.cut_off(node, loses_power=True)
        case "return":
            reconnect_members(cluster)
        case "exit":
            agent.kill_all()
        case "update":
            with suppress(StaleVersion):
                cluster.force_update(name)
        case "drain":
            drain_and_activate(cluster, name)
        case "remove" if all(id_ in cluster.view.nodes for id_ in NODES):
            cluster.cut_off(node, loses_power=False)
            cluster.call(remove_node(cluster.env, node, force=True))


def reconnect_members(cluster):
    for node in NODES:
        if node in cluster.view.nodes:
            cluster.reconnect(node)


def drain_and_activate(cluster, name):
    for node in NODES:
        if node not in cluster.view.nodes:  # as the manual demands
            cluster.agents[node].lose_power()
    cluster.update_volume(name, Availability="drain")
    cluster.update_volume(name, Availability="active")


def simulate(cluster, seed):
    """Run two competing tasks for each volume through random faults; return the violations."""
    rng = random.Random(seed)
    for name, mode in MODES.items():
        cluster.create_volume(name, *mode)
        cluster.deploy(name, name, replicas=2)
    cluster.storage.fault_rate = rng.choice([0.05, 0.3])
    for _ in range(STEPS):
        inject_fault(cluster, rng)
        cluster.wait(rng.choice([0.01, 0.1, 1, 3, 8, 25]))
        if cluster.storage.violations:
            break
    return cluster.storage.violations


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    "seed", [*range(8), *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(8, 200))]
)
def test_volumes_stay_exclusive_and_recover(seed):
    with closing(VolumeCluster(seed)) as cluster:
        assert simulate(cluster, seed) == []

        cluster.storage.fault_rate = 0
        reconnect_members(cluster)
        for volume in cluster.view.volumes:
            if any(node not in cluster.view.nodes for node in volume.publications):
                drain_and_activate(cluster, volume.name)
        cluster.wait(250)
        running = sorted(task.service_name for task in cluster.list_tasks())
        assert running == ["disk", "local", "local", "share"]

        for name in MODES:
            cluster.call(remove_service(cluster.env, name))
            cluster.wait(5)
            cluster.remove_volume(name)
        assert (cluster.storage.violations, cluster.storage.modes, [*cluster.view.volumes]) == (
            [],
            {},
            [],
        )


@pytest.mark.parametrize(
    ("expiry_s", "violations"), [(calls.CALL_EXPIRY_S, []), (1, ["data is attached to two nodes"])]
)
def test_late_attach_of_a_deposed_leader_is_awaited(monkeypatch, expiry_s, violations):
    monkeypatch.setattr(calls, "CALL_EXPIRY_S", expiry_s)
    with closing(VolumeCluster()) as cluster:
        cluster.create_volume("data")
        cluster.wait(1)
        cluster.storage.delay_s = 85
        cluster.deploy("db", "data")
        cluster.storage.delay_s = 0.05
        cluster.replace_leader(1, from_snapshot=False)
        cluster.wait(3)
        (first,) = cluster.list_tasks()
        agent = cluster.agents[first.node_id]
        agent.csi_info = []  # so the next task needs another node
        agent.connect(cluster.leader)
        agent.kill_all()

        cluster.wait(100)

        (second,) = cluster.list_tasks()
        assert second.node_id != first.node_id
        assert cluster.storage.violations == violations


@pytest.mark.parametrize(
    ("has_bug", "violations"), [(False, []), (True, ["data is written twice"])]
)
def test_rejected_writer_keeps_its_volume_until_it_stops(monkeypatch, has_bug, violations):
    def trust_stored_state(volume, state, _may_run):
        return build_report(volume, state, lambda _: False)

    if has_bug:
        monkeypatch.setattr(node_volumes, "build_report", trust_stored_state)
    with closing(VolumeCluster()) as cluster:
        cluster.create_volume("data", "multi", "onewriter")
        cluster.deploy("db", "data", replicas=2)
        (old,) = cluster.list_tasks()
        cluster.deploy("web", "data", replicas=3, is_read_only=True)  # they keep it mounted

        cluster.call(cluster.env.store.update(lambda tx: apply_action(tx, RejectTask(old.id, ""))))
        cluster.wait(10)

        assert len(cluster.list_tasks()) == 4
        assert cluster.storage.violations == violations


def test_simulation_finds_that_a_removed_node_may_still_run(monkeypatch):
    def presume_off(volume, nodes, **_):
        return publications.abandon(volume, nodes, is_confirmed=True)

    monkeypatch.setattr(loop, "abandon", presume_off)
    for seed in range(40):
        with closing(VolumeCluster(seed)) as cluster:
            if simulate(cluster, seed):
                return
    pytest.fail("no seed has found the bug")
