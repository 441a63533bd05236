"""The plan of a removal names each loss and each downtime, and only the right flag accepts it."""

import pytest
from msgspec.structs import replace

from skep.api.types.cluster.drain_plans import DrainPlan
from skep.api.types.data.claims import ClaimState, ClaimStatus
from skep.api.types.data.volume_operations import VolumeOperationStatus
from skep.api.types.deploys.hazards import Hazard
from skep.api.types.distribution.image_cleanup import ClusterImage
from skep.api.types.nodes import (
    DrainStatus,
    DrainTask,
    ManagerStatus,
    Node,
    NodeDescription,
    NodeSpec,
    NodeStatus,
)
from skep.api.types.volumes import Volume
from skep.client.machines.core.record import Departure, Record
from skep.client.machines.core.removal import check_emptied, plan_removal
from skep.client.machines.core.removal_state import (
    ClusterState,
    MachineState,
    RemovalOptions,
    Target,
)
from tests.unit.skep.client.machines.core.samples import create_container, create_data

ADDED = Record(version=1, packages=("skep", "runc"), docker_group=("admin",))
MOVE = VolumeOperationStatus(
    ID="", Kind="move", Phase="preparing", Volumes=["rows"], Services=["db"],
    SourceNode="w1", TargetNode="m1",
)  # fmt: skip
CLAIM = ClaimStatus(
    Name="rows", Service="db", Slot=0, NodeID="w1", Hostname="w1", Volumes=["rows"],
    State=ClaimState.RUNNING,
)  # fmt: skip


def create_node(name):
    """Return a manager if the name starts with m; it is down if the name ends with !."""
    is_up, is_manager = not name.endswith("!"), name.startswith("m")
    status = ManagerStatus(Reachability="reachable" if is_up else "unreachable")
    return Node(
        ID=name.rstrip("!"),
        Spec=NodeSpec(Role="manager" if is_manager else "worker"),
        Description=NodeDescription(Hostname=name.rstrip("!")),
        Status=NodeStatus(State="ready" if is_up else "down"),
        ManagerStatus=status if is_manager else None,
    )


def create_target(name, record=ADDED, *, is_member=True, copied=(), **objects):
    node = create_node(name)
    machine = MachineState(
        destination=f"admin@{node.ID}",
        record=record,
        data=create_data(**objects),
        is_member=is_member,
    )
    return Target(
        name=node.ID, node=node, machine=machine, departure=Departure(copied_volumes=copied)
    )


def plan(targets, others="m1", *, force=False, delete_data=False, **state):
    nodes = [*(target.node for target in targets), *map(create_node, others.split())]
    options = RemovalOptions(force=force, delete_data=delete_data)
    return plan_removal(targets, ClusterState(nodes=nodes, **state), options)


def create_drain(service):
    hazard = Hazard(Kind="downtime", Object=f"service {service}", Message="is down", Remedy="act")
    return DrainPlan(Hazards=[hazard], Moves=[])


def test_stateful_service_moves_and_the_machine_ends_clean():
    target = create_target("w1", copied=("rows",), volumes=[Volume(Name="rows")])

    result = plan([target], claims=[CLAIM], moves=[MOVE], drain=create_drain("db"))

    assert (result.problems, result.warnings) == ([], [])
    assert result.steps == {
        "w1 (admin@w1)": [
            "move rows to m1, and stop db meanwhile",
            "drain it",
            "leave the swarm, which deletes the node's keys and tasks' logs",
            "remove admin from the group docker",
            "remove the package skep, and /etc/skep unless it has files of yours",
            "purge its dependencies, unless others need them: runc",
            "delete /var/lib/skep, which then has no data of its own",
            "remove the node from the cluster",
        ]
    }


def test_plan_says_that_a_manager_loses_its_cluster_state():
    steps = plan([create_target("m2")]).steps["m2 (admin@m2)"]

    assert "leave the swarm, which deletes the node's keys, cluster state and tasks' logs" in steps


@pytest.mark.parametrize(
    ("flags", "verb"), [({}, "keep"), ({"force": True}, "keep"), ({"delete_data": True}, "DELETE")]
)
def test_unclaimed_volume_is_kept_without_the_flag(flags, verb):
    result = plan([create_target("w1", volumes=[Volume(Name="notes")])], **flags)

    step = result.steps["w1 (admin@w1)"][-2]
    assert step.startswith(f"{verb} /var/lib/skep, which has the only copy of the volume notes")


def test_running_container_stops_even_a_forced_removal():
    (problem,) = plan(
        [create_target("w1", containers=[create_container("vpn")])], force=True
    ).problems

    assert "outside the swarm, which would stop with Skep: vpn" in problem


def test_installation_by_hand_stays_with_its_containers():
    target = create_target("w1", Record(version=1), containers=[create_container("vpn")])

    result = plan([target], delete_data=True)

    assert result.problems == []
    assert (
        "keep Skep and its data: `skep node add` has not installed it"
        in result.steps["w1 (admin@w1)"]
    )


@pytest.mark.parametrize(
    ("target", "state", "text"),
    [
        (create_target("w1"), {"drain": create_drain("web")}, "service web: is down; act"),
        (create_target("w1"), {"move_error": "cannot move rows"}, "cannot move rows"),
        (create_target("w1"), {"claims": [CLAIM]}, "`skep volume set-home rows NODE`"),
        (create_target("w1!"), {"claims": [CLAIM]}, "`skep node recover w1`"),
        (create_target("w1!"), {}, "w1 is down"),
        (Target(name="w1", node=create_node("w1"), machine_error="no route"), {}, "no route"),
    ],
)
def test_downtime_or_an_absent_machine_takes_force(target, state, text):
    refused = plan([target], delete_data=True, **state)
    forced = plan([target], force=True, **state)

    assert any(text in problem for problem in refused.problems)
    assert forced.problems == []
    assert any(text in warning for warning in forced.warnings)


def test_node_that_has_left_goes_on_without_force():
    result = plan([create_target("w1!", is_member=False)])

    assert result.problems == []
    assert result.steps["w1 (admin@w1)"][0] == "remove admin from the group docker"


@pytest.mark.parametrize(
    ("leaving", "staying", "problem", "warning"),
    [
        ("m3", "m1 m2", "", "two managers are left"),
        ("m2 m3", "m1", "", "one manager is left"),
        ("m4", "m1 m2 m3!", "", ""),
        ("w1", "m1 m2 m3!", "", ""),
        ("m3", "m1 m2!", "no quorum without m2", "two managers"),
        ("m1 m2", "w1", "no manager would be left", ""),
        ("m1 w1", "", "no manager would be left", ""),
        ("m1", "", "add --delete-data", ""),
    ],
)
def test_force_never_risks_the_quorum(leaving, staying, problem, warning):
    result = plan([*map(create_target, leaving.split())], staying, force=True)

    assert [problem in text for text in result.problems] == [True] * bool(problem)
    assert [warning in text for text in result.warnings] == [True] * bool(warning)


def test_last_node_ends_the_cluster_only_with_the_flag():
    result = plan([create_target("m1")], "", delete_data=True)

    assert (result.problems, result.ends_cluster) == ([], True)


def test_drained_node_stays_while_a_task_a_claim_or_an_image_needs_it():
    drain = DrainStatus(PendingTasks=[DrainTask(ID="", Name="web.1", Reason="no room")])
    image = ClusterImage(Name="app:1", Repository="", Digest="d", Nodes=["w1"], Services=["web"])

    assert check_emptied([create_target("w1")], [DrainStatus()], [], []) == []
    assert check_emptied([create_target("w1")], [drain], [CLAIM], [image])[:3] == [
        "web.1 cannot run on another node: no room",
        "db still has rows on w1",
        "only these nodes have the image app:1 of web",
    ]


@pytest.mark.parametrize("error", ["", "no route"], ids=["--no-ssh", "no answer"])
def test_drain_without_the_machine_warns_about_unnamed_volumes(error):
    result = plan([Target(name="w1", node=create_node("w1"), machine_error=error)])

    assert ["unnamed volumes" in warning for warning in result.warnings] == [True]
    assert not any("deletes no data" in problem for problem in result.problems)


def test_plan_names_the_old_copies_in_a_data_root_that_stays():
    target = create_target("w1", copied=("rows",), has_audit_log=True)

    assert plan([target]).steps["w1 (admin@w1)"][-2] == (
        "keep /var/lib/skep, which has the only copy of the audit log. It also keeps "
        "images, logs and the old data of rows: delete it before you give the machine away"
    )


@pytest.mark.parametrize(
    ("leaving", "state", "texts"),
    [
        ("m4", {"labels": {"skep.tls": "on"}}, ["`skep login --move MANAGER`"]),
        ("w1", {"labels": {"skep.tls": "on"}}, []),
        ("w1", {"has_public_ports": True}, ["DNS"]),
    ],
)
def test_plan_warns_about_the_addresses_that_stop_answering(leaving, state, texts):
    warnings = plan([create_target(leaving)], "m1 m2 m3", **state).warnings

    assert [text in line for text, line in zip(texts, warnings, strict=True)] == [True] * len(texts)


def test_refusal_mentions_no_deadline_and_does_not_promise_data_that_is_to_be_deleted():
    message = "will be down from the deadline on: no room"
    hazard = Hazard(Kind="downtime", Object="service web", Message=message, Remedy="act")
    drain = DrainPlan(Hazards=[hazard], Moves=[])

    assert plan([create_target("w1")], delete_data=True, drain=drain).problems == [
        "service web: will be down: no room; act",
        "--force continues anyway",
    ]


def list_members(*states):
    return [
        ClaimStatus(
            Name=f"db.{n}", Service="db", Slot=n, NodeID=f"w{n}", Hostname=f"w{n}", State=state,
            IsMember=True,
        )
        for n, state in enumerate(states, 1)
    ]  # fmt: skip


def test_member_without_a_free_node_needs_force():
    claims, targets = list_members(*[ClaimState.RUNNING] * 3), [create_target("w1")]

    assert plan(targets, claims=claims).problems[0].startswith("db loses its member db.1 on w1")
    assert plan(targets, claims=claims, force=True).problems == []


def test_force_takes_no_second_member_of_a_group():
    claims = list_members(ClaimState.RUNNING, ClaimState.WAITING, ClaimState.RUNNING)

    [problem] = plan([create_target("w1")], claims=claims, force=True).problems

    assert problem.startswith("db would keep 1 of its 3 members")
    assert plan([create_target("w2!")], claims=claims, force=True).problems == []


@pytest.mark.parametrize(("leaving", "is_refused"), [("m3", False), ("m1", True)])
def test_managers_that_a_forced_new_cluster_has_dropped_have_no_vote(leaving, is_refused):
    nodes = {name: replace(create_node(f"{name}!"), ManagerStatus=None) for name in ("m2", "m3")}
    nodes["m1"] = create_node("m1")
    target = Target(name=leaving, node=nodes[leaving], machine=None, departure=Departure())
    options = RemovalOptions(force=True, delete_data=False)

    result = plan_removal([target], ClusterState(nodes=[*nodes.values()]), options)

    assert ["no manager would be left" in text for text in result.problems] == [True] * is_refused
