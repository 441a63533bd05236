"""Below its compatibility level, a new warning changes no exit code of `skep status`."""

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.gates import apply_gates
from manager.monitoring.overview.core.overview import list_findings
from manager.reporting.finding import FindingSubject
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.monitoring.node_health import HealthReport, NodeProblem
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.monitoring.overview import StatusAdvice
from skep.api.types.nodes import NodeState
from tests.fakes.observations import observe

WEB = FindingSubject("service", "web")
SCARCE_DISK = NodeProblem(reason="disk-low", message="the disk is scarce", is_error=False)
FULL_DISK = NodeProblem(reason="disk-full", message="the disk is full")


def report(problem):
    return {"w1": HealthReport(problems=(problem,))}


@pytest.mark.parametrize(
    ("level", "problems", "advice", "verdicts"),
    [("0.3.0", [], ["disk-low"], {"passed"}), ("0.4.0", ["disk-low"], [], {"passed", "failed"})],
)
async def test_new_warning_is_advice_below_its_level(shop, level, problems, advice, verdicts):
    await shop.cluster.set_level(CompatibilityLevel(level))

    overview = shop.inspect(health_reports=report(SCARCE_DISK))

    assert [finding.Reason for finding in overview.Problems] == problems
    assert overview.Counts[Level.WARNING] == len(problems)
    assert [entry.Reason for entry in overview.Advice] == advice
    assert {check.State for check in overview.Checks} == verdicts


async def test_certain_fault_is_an_error_at_every_level(shop):
    await shop.cluster.set_level(CompatibilityLevel("0.2.0"))

    (finding,) = shop.inspect(health_reports=report(FULL_DISK)).Problems

    assert (finding.Level, finding.Reason) == (Level.ERROR, "disk-full")


async def test_silent_node_is_an_error_at_an_old_level_once_it_is_down(shop):
    await shop.cluster.set_level(CompatibilityLevel("0.4.0"))
    node = shop.view.nodes.require("w1")
    silent = shop.inspect(evidence={})

    await shop.put(replace(node, status=replace(node.status, State=NodeState.DOWN)))
    down = shop.inspect(evidence={})

    assert silent.Problems == []
    assert ("node-silent", True) in [(entry.Reason, entry.IsProblem) for entry in silent.Advice]
    assert [(f.Level, f.Reason) for f in down.Problems] == [(Level.ERROR, "node-down")]


async def test_notifications_get_a_gated_warning(shop):
    await shop.cluster.set_level(CompatibilityLevel("0.3.0"))
    observed = observe(shop.view, health_reports=report(SCARCE_DISK))

    findings = list_findings(shop.view, observed, shop.cluster.now_ns)

    assert (Level.WARNING, "disk-low") in [(f.Level, f.Reason) for f in findings]


@pytest.mark.parametrize(
    "reason", ["restarts", "job-overdue", "data-left-behind", "port-dropped", "subnet-overlaps"]
)
def test_advice_keeps_the_findings_object_message_and_command(reason):
    finding = WEB.report(Level.WARNING, reason, "it is odd", "skep logs web")

    assert apply_gates(finding, CompatibilityLevel.V0_4) == finding
    assert apply_gates(finding, CompatibilityLevel.V0_3) == StatusAdvice(
        Reason=reason,
        Names=["web"],
        Message="service/web: it is odd",
        Command="skep logs web",
        IsProblem=True,
    )


@pytest.mark.parametrize("reason", ["update-waiting", "start-delayed"])
def test_wait_is_a_change_in_progress_below_its_level(reason):
    finding = WEB.report(Level.WARNING, reason, "it waits", "skep service ps web")

    assert apply_gates(finding, CompatibilityLevel.V0_3) == replace(finding, Level=Level.PROGRESS)


def test_gate_of_a_warning_leaves_the_error_with_that_reason():
    finding = WEB.report(Level.ERROR, "crash-loop", "it crashes", "skep logs web")

    assert apply_gates(finding, CompatibilityLevel.V0_2) == finding


@pytest.mark.parametrize(("level", "program"), [("0.3.0", "docker"), ("0.4.0", "skep")])
async def test_suggested_command_follows_the_level(shop, level, program):
    await shop.cluster.set_level(CompatibilityLevel(level))
    task = await shop.add_service("web")
    for _ in range(3):
        shop.wait(20)
        task = await shop.crash(task)

    (finding,) = shop.list_problems()

    assert finding.Command == f"{program} service logs --tail 20 {finding.TaskID}"


@pytest.mark.parametrize("reason", ["slow-responses", "incomplete", "clock-offset"])
def test_error_of_0_5_is_a_warning_below_its_level(reason):
    finding = WEB.report(Level.ERROR, reason, "it is odd", "skep logs web")

    assert apply_gates(finding, CompatibilityLevel.V0_5) == finding
    assert apply_gates(finding, CompatibilityLevel.V0_4) == replace(finding, Level=Level.WARNING)


@pytest.mark.parametrize(
    ("reason", "level"),
    [
        ("node-silent", Level.ERROR),
        ("node-silent", Level.WARNING),
        ("tasks-unknown", Level.WARNING),
        ("not-answering", Level.WARNING),
    ],
)
def test_finding_of_0_5_is_advice_below_its_level(reason, level):
    finding = WEB.report(level, reason, "it is odd", "skep logs web")

    assert apply_gates(finding, CompatibilityLevel.V0_5) == finding
    assert isinstance(apply_gates(finding, CompatibilityLevel.V0_4), StatusAdvice)
