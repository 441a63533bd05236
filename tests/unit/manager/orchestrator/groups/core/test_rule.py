"""The members of a replication group that may stop, for each combination of roles."""

import pytest

from manager.orchestrator.groups.core.group import build_group
from manager.orchestrator.groups.core.rule import SETTLE_NS, find_hold
from manager.state.objects.group import GroupRecord, Switchover
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.types.data.replication import MemberRole, ReplicationStatus
from skep.api.types.nodes import NodeState, NodeStatus
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec
from skep.api.types.tasks import TaskState, TaskStatus

UNSYNCED_LABELS = {"skep.stateful": "true", "skep.replication.primary": "is-primary"}
LABELS = UNSYNCED_LABELS | {"skep.replication.synced": "is-synced"}
REPORTS = {
    "primary": ReplicationStatus(MemberRole.PRIMARY),
    "synced": ReplicationStatus(MemberRole.STANDBY, IsSynced=True),
    "cut-off": ReplicationStatus(MemberRole.STANDBY, IsSynced=True),
    "behind": ReplicationStatus(MemberRole.STANDBY),
}


def decide(roles, now_ns=SETTLE_NS, labels=LABELS, command="promote", switchover=None):
    tasks, nodes = [], {}
    for slot, role in enumerate(roles.split(), 1):
        id_, state = str(slot), TaskState.STARTING if role == "starting" else TaskState.RUNNING
        node_state = NodeState.DISCONNECTED if role == "cut-off" else NodeState.READY
        nodes[id_] = Node(id=id_, status=NodeStatus(State=node_state))
        status = TaskStatus(State=state, Replication=REPORTS.get(role))
        tasks.append(
            Task(
                id=id_,
                slot=slot,
                node_id=id_,
                service_labels=labels,
                desired_state=TaskState.RUNNING,
                status=status,
            )
        )
    mode = ServiceMode(Replicated=ReplicatedService(Replicas=len(tasks)))
    service = Service(id="db", spec=ServiceSpec(Name="db", Labels=labels, Mode=mode))
    record = GroupRecord(command=command, switchover=switchover)
    group = build_group(service, record, tasks, nodes, now_ns)
    holds = (find_hold(group, member) for member in group.members)
    return " ".join(
        "stop" if not hold else "switch" if hold.candidate else "wait" for hold in holds
    )


@pytest.mark.parametrize(
    ("roles", "expected"),
    [
        ("primary synced synced", "switch stop stop"),
        ("primary synced behind", "wait wait stop"),
        ("primary synced unknown", "wait wait stop"),
        ("primary synced starting", "wait wait stop"),
        ("primary synced cut-off", "wait wait wait"),
        ("primary behind behind", "wait wait wait"),
        ("primary primary synced", "wait wait wait"),
        ("synced synced synced", "wait wait wait"),
        ("primary synced synced behind behind", "wait wait wait stop stop"),
        ("primary synced synced behind starting", "wait wait wait wait stop"),
        ("primary", "stop"),
    ],
)
def test_member_stops_only_if_the_group_can_spare_it(roles, expected):
    assert decide(roles) == expected


def test_no_member_stops_on_fresh_reports():
    assert decide("primary synced synced", SETTLE_NS - 1) == "wait wait wait"


def test_no_member_stops_until_a_switchover_has_moved_the_role():
    switchover = Switchover(task_id="1", candidate_slot=2, requested_ns=1, ended_ns=2)

    assert decide("primary synced synced", switchover=switchover) == "wait wait wait"
    assert decide("behind primary synced", switchover=switchover) == "stop wait wait"


def test_group_with_only_a_role_probe_goes_by_health():
    assert decide("primary behind behind", labels=UNSYNCED_LABELS, command="") == "stop stop stop"
