"""The findings of `skep status` that come from the nodes' health reports."""

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core import checklist
from manager.monitoring.overview.core.cluster import Voter
from manager.monitoring.overview.core.overview import build_overview
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.cluster_networks import Endpoint, PortConfig
from skep.api.types.monitoring.node_health import HealthReport, NodeProblem, PathFault
from skep.api.types.nodes import NodeState, NodeStatus
from skep.api.types.tasks import TaskState, TaskStatus
from tests.fakes.observations import observe
from tests.fakes.small_cluster import NOW_NS, small_cluster, worker_node
from tests.unit.manager.monitoring.overview.core.shop import report_broken

HANGING = NodeProblem(reason="pull-hangs", message="the pull of other-team/app hangs")


async def list_problems(
    reports, workers, *, down=(), serving=(), services=(), has_cluster_wide_access=True, **facts
):
    def create(tx):
        for service in services:
            tx.services.create(service)
        tx.nodes.remove("m1")
        for node in map(worker_node, range(1, workers + 1)):
            status = NodeStatus(State=NodeState.DOWN) if node.id in down else node.status
            tx.nodes.create(replace(node, status=status))
        for node_id in serving:
            networks = [TaskNetwork(network_id="n", addresses=["10.9.0.2/24"])]
            status = TaskStatus(State=TaskState.RUNNING)
            tx.tasks.create(Task(id=node_id, node_id=node_id, status=status, networks=networks))

    async with small_cluster() as cluster:
        await cluster.set_level(NEWEST_LEVEL)
        await cluster.store.update(create)
        observed = observe(
            cluster.store.view(),
            voters=[Voter("m1", is_reachable=True)],
            health_reports=reports,
            has_cluster_wide_access=has_cluster_wide_access,
            **facts,
        )
        return build_overview(cluster.store.view(), observed, NOW_NS).Problems


async def test_broken_pair_is_named_with_addresses_port_and_remedy():
    (finding,) = await list_problems(report_broken([(1, 2), (2, 1)]), 2)

    assert (finding.Level, finding.Reason, finding.Message) == (
        "error",
        "path-blocked",
        "host-w1 (10.0.1.1) cannot reach host-w2 (10.0.1.2): the machines answer, but their "
        "tunnel does not: open UDP port 4789 in both directions",
    )


@pytest.mark.parametrize("ports", [[], [PortConfig(TargetPort=80, PublishedPort=8080)]])
async def test_starting_node_is_named_only_if_it_has_a_port_to_open(ports):
    starting = NodeProblem(reason="network-starting", message="not open yet", is_error=False)
    service = Service(id="web", endpoint=Endpoint(Ports=ports))

    problems = await list_problems(
        {"w1": HealthReport(problems=(starting,))}, 1, services=[service]
    )

    assert ("network-starting" in [finding.Reason for finding in problems]) == bool(ports)


async def test_reports_of_all_peers_are_one_finding_about_the_culprit():
    reports = report_broken((number, 3) for number in range(1, 14) if number != 3)

    (finding,) = await list_problems(reports, 13)

    assert finding.Name == "host-w3"
    assert "host-w3 (10.0.1.3) is cut off, and cannot reach all 12 other nodes" in finding.Message


@pytest.mark.parametrize(("serving", "blamed"), [("w1", "host-w2"), ("w2", "host-w1")])
async def test_node_that_others_reach_is_not_blamed(serving, blamed):
    (finding,) = await list_problems(report_broken([(1, 2)]), 3, serving=[serving])

    assert finding.Name == blamed


async def test_split_of_the_cluster_is_one_finding():
    pairs = [(source, target) for source in range(1, 21) for target in range(21, 41)]

    (finding,) = await list_problems(report_broken(pairs, PathFault.SILENT), 40)

    assert (finding.Kind, finding.Reason) == ("cluster", "path-silent")


async def test_many_separate_faults_leave_room_for_other_findings():
    pairs = [(number, number + 200) for number in range(1, 201)]

    assert len(await list_problems(report_broken(pairs), 400)) == 11


async def test_node_that_is_down_has_no_second_finding():
    reports = report_broken([(1, 3), (2, 3), (1, 99)], PathFault.SILENT)

    assert [f.Reason for f in await list_problems(reports, 3, down=["w3"])] == ["node-down"]


@pytest.mark.parametrize(
    ("fields", "remedy"),
    [
        ({"is_encrypted": True}, "open ESP (IP protocol 50)"),
        ({"fault": PathFault.LOSES_LARGE_PACKETS, "mtu_bytes": 1400}, "above 1400 bytes"),
    ],
)
async def test_remedy_follows_the_fault(fields, remedy):
    (finding,) = await list_problems(report_broken([(1, 2)], **fields), 2)

    assert remedy in finding.Message


@pytest.mark.parametrize(("count", "kinds"), [(2, ["node", "node"]), (300, ["cluster"])])
async def test_problem_of_many_nodes_is_one_finding(count, kinds):
    reports = {f"w{n + 1}": HealthReport(problems=(HANGING,)) for n in range(count)}

    assert [finding.Kind for finding in await list_problems(reports, count)] == kinds


@pytest.mark.parametrize(
    ("numbers", "names"), [([2], ["host-w2"]), ([2, 3, 4], ["host-w1"])], ids=["one", "most"]
)
async def test_clock_offset_of_most_nodes_is_the_leaders(numbers, names):
    offset = NodeProblem(reason="clock-offset", message="it is behind", is_error=False)
    reports = {f"w{number}": HealthReport(problems=(offset,)) for number in numbers}

    findings = await list_problems(reports, 4, leader_id="w1")

    assert [finding.Name for finding in findings] == names


async def test_user_of_a_scope_sees_the_reason_without_the_nodes_text():
    reports = {"w1": HealthReport(problems=(HANGING,))}

    (finding,) = await list_problems(reports, 1, has_cluster_wide_access=False)

    assert (finding.Reason, "other-team" in finding.Message) == ("pull-hangs", False)


async def test_failed_check_hides_no_other_finding(monkeypatch):
    monkeypatch.setattr(checklist, "check_versions", lambda _: 1 / 0)

    problems = await list_problems(report_broken([(1, 2)]), 2)

    assert [finding.Reason for finding in problems] == ["path-blocked", "check-failed"]


async def test_failed_loop_of_the_leader_is_a_warning():
    (finding,) = await list_problems({}, 1, loop_failures=["the leader's reap loop failed"])

    assert (finding.Level, finding.Reason) == ("warning", "loop-failed")
    assert finding.Message == "the leader's reap loop failed"
