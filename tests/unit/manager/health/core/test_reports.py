"""The leader's table of health reports."""

from manager.health.core.reports import HealthReports
from skep.api.types.monitoring.node_health import (
    MAX_BROKEN_PATHS,
    BrokenPath,
    HealthReport,
    NodeProblem,
    PathFault,
)


def report_paths(*node_ids):
    paths = (
        BrokenPath(node_id=node_id, address="10.0.0.9", fault=PathFault.BLOCKED, port=4789)
        for node_id in node_ids
    )
    return HealthReport(broken_paths=tuple(paths))


def test_paths_to_a_node_follow_the_latest_reports():
    reports = HealthReports()
    reports.put("a", report_paths("c", "d"))
    reports.put("b", report_paths("c", "b"))
    reports.put("a", report_paths("d"))
    assert [set(reports.get_paths_to(node)) for node in "bcd"] == [set(), {"b"}, {"a"}]
    reports.drop("a")
    reports.put("b", HealthReport())
    assert (reports.latest, reports.get_paths_to("c"), reports.get_paths_to("d")) == ({}, {}, {})


def test_listeners_hear_only_of_changes():
    reports, changed = HealthReports(), []
    reports.listeners.append(changed.append)
    for report in HealthReport(), report_paths("b"), report_paths("b"), HealthReport():
        reports.put("a", report)
    assert changed == ["a", "a"]


def test_report_of_a_node_is_limited_and_cleaned():
    reports = HealthReports()
    problems = tuple(
        NodeProblem(reason="\x1b[2J", message=f"{number}\x1b[31m\n" + "x" * 5000)
        for number in range(100)
    )
    paths = report_paths(*map(str, range(1000))).broken_paths
    reports.put("a", HealthReport(broken_paths=paths, problems=problems))
    stored = reports.latest["a"]
    assert (len(stored.broken_paths), stored.has_more_paths) == (MAX_BROKEN_PATHS, True)
    assert [p.reason for p in stored.problems] == ["node-problem"] * 15 + ["incomplete"]
    assert all(p.message.isprintable() and len(p.message) < 500 for p in stored.problems)
