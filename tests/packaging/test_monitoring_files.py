"""When each alert fires, by `promtool test rules`. test_prometheus.py uses a real cluster."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest

from tests.manual.pages import PAGES, ROOT
from tests.support.monitoring_files import ALERTS, DASHBOARD_FILE, RULES_FILE

DAY_S = 86400
# Series have a sample each minute. Manager a leads until minute 2, and is then cut off. Minute 3
# has no leader, and b leads from minute 4. A series without an instance is on all three managers.
CLUSTER = {
    "up{}": "1x70",
    "skep_raft_voters{}": "3x70",
    'skep_raft_is_leader{instance="a"}': "1x2 0x70",
    'skep_raft_is_leader{instance="b"}': "0x3 1x70",
    'skep_raft_applied_index{instance="a"}': "10x70",
    'skep_raft_applied_index{instance="b"}': "9x3 11x70",
}


def lose_a_voter(voters: int) -> dict[str, str]:
    return {
        "skep_raft_voters{}": f"{voters}x70",
        'skep_raft_reachable_voters{instance="a"}': f"{voters - 1}x2 stale",
        'skep_raft_reachable_voters{instance="b"}': f"_x4 {voters - 1}x16 {voters}x50",
    }


def disk(prefix: str, free_percent: str) -> dict[str, str]:
    return {
        f'{prefix}_free_bytes{{instance="a"}}': free_percent,
        f'{prefix}_size_bytes{{instance="a"}}': "100x70",
    }


def gateway_certificate(lifetime_s: int, end_s: int) -> dict[str, str]:
    return {
        "skep_gateway_certificate_start_timestamp_seconds{}": f"{end_s - lifetime_s}x70",
        "skep_gateway_certificate_end_timestamp_seconds{}": f"{end_s}x70",
    }


def abort(is_aborted: str) -> dict[str, str]:
    return {
        'skep_rollout_state{state="aborted"}': is_aborted,
        'skep_rollout_end_timestamp_seconds{outcome="aborted"}': "_ 60x70",
    }


def fail_requests(requests: int, errors: int) -> dict[str, str]:
    """Return the counters of both leaders, with these numbers a minute. Errors end at minute 20."""
    return {
        'skep_service_requests_total{instance="a"}': f"0+{requests}x2 stale",
        'skep_service_requests_total{instance="b"}': f"_x4 0+{requests}x66",
        'skep_service_request_errors_total{instance="a"}': f"0+{errors}x2 stale",
        'skep_service_request_errors_total{instance="b"}': f"_x4 0+{errors}x16 {errors * 16}x50",
    }


WAITING_SINCE = "skep_service_tasks_waiting_since_timestamp_seconds{}"
USED_RATIO = "skep_oldest_node_certificate_used_ratio{}"
ROOT_END = "skep_root_certificate_end_timestamp_seconds{}"
# An alert, the minutes in which it fires, and the series that cause it. Each case is a cluster.
CASES = [
    ("NoLeader", range(4, 10), {'skep_raft_is_leader{instance="b"}': "0x3 stale _x5 1x70"}),
    ("QuorumAtRisk", range(3, 21), lose_a_voter(3)),
    ("ManagerUnreachable", range(3, 21), lose_a_voter(5)),
    ("QuorumAtRisk", (), {"skep_raft_voters{}": "1x70", "skep_raft_reachable_voters{}": "1x70"}),
    ("NodeDown", range(5, 21), {'skep_node_down{availability="active"}': "1x20 stale"}),
    ("NodeDown", (), {'skep_node_down{availability="drain"}': "1x70"}),
    ("NodeDown", (), {'skep_node_down{instance="a"}': "1x70"}),
    ("ScrapeFailing", range(5, 21), {'up{instance="d"}': "0x20 1x50"}),
    ("TasksStuck", range(12, 21), {WAITING_SINCE: "0 60x19 0x50"}),
    ("TasksMissing", range(15, 21), {"skep_service_tasks_missing{}": "1x20 0x50"}),
    ("TasksRestarting", range(16, 70), {"skep_service_restarts{}": "0+5x70"}),
    ("TasksRestarting", (), {"skep_service_restarts{}": "0x5 50x20 0x50"}),
    ("RequestsFailing", range(6, 25), fail_requests(1200, 600)),
    ("RequestsFailing", (), fail_requests(1200, 50)),
    ("RequestsFailing", (), fail_requests(4, 4)),
    ("RolloutAborted", range(1, 61), abort("0 1x70")),
    ("RolloutAborted", range(1, 11), abort("0 1x9 0x60")),
    ("RolloutHalted", range(5, 21), {"skep_rollout_halted{}": "1x20 0x50"}),
    ("NodeCertificateExpiring", range(5, 21), {USED_RATIO: "0.91x20 0.87x50"}),
    ("RootCertificateExpiring", range(7, 70), {ROOT_END: f"{90 * DAY_S + 60}x70"}),
    ("GatewayCertificateExpiring", range(7, 70), gateway_certificate(90 * DAY_S, 14 * DAY_S + 60)),
    ("GatewayCertificateExpiring", range(21, 70), gateway_certificate(3600, 1800)),
    ("SecretExpiring", range(5, 21), {"skep_secret_expiring{}": "1x20 0x50"}),
    ("BackupProblem", range(5, 21), {'skep_backup_problem{level="error"}': "1x20 stale"}),
    ("BackupWarning", range(15, 21), {'skep_backup_problem{level="warning"}': "1x20 stale"}),
    ("DiskLow", range(15, 21), disk("skep_disk", "9x20 11x50")),
    ("DiskFull", range(1, 11), disk("skep_raft_disk", "2x10 11x60")),
]  # fmt: skip


def expand(job: str, series: dict[str, str]) -> list[dict[str, str]]:
    return [
        {"series": name.replace("{", f'{{job="{job}",{instance}'), "values": values}
        for name, values in series.items()
        for instance in ([""] if "instance" in name else [f'instance="{x}",' for x in "abc"])
    ]


@pytest.mark.skipif(shutil.which("promtool") is None, reason="needs promtool")
def test_each_alert_fires_once_and_on_time_across_a_change_of_leader(tmp_path: Path) -> None:
    jobs = {f"skep-{number}": case for number, case in enumerate(CASES)}
    inputs = [item for job, (*_, series) in jobs.items() for item in expand(job, CLUSTER | series)]
    checks = [
        {
            "expr": 'count by (job, alertname) (ALERTS{alertstate="firing"})',
            "eval_time": f"{minute}m",
            "exp_samples": [
                {"labels": f'{{job="{job}", alertname="Skep{alert}"}}', "value": 1}
                for job, (alert, minutes, _) in jobs.items()
                if minute in minutes
            ],
        }
        for minute in range(70)
    ]
    tests = [{"interval": "1m", "input_series": inputs, "promql_expr_test": checks}]
    file = tmp_path / "tests.yaml"
    file.write_text(json.dumps({"rule_files": [str(RULES_FILE)], "tests": tests}))

    subprocess.run(["promtool", "test", "rules", file], check=True)


def test_every_alert_has_a_case_and_a_row_in_the_manual() -> None:
    rows = re.findall(r"^\| `(Skep\w+)`( \(critical\))?", PAGES["prometheus.md"].read_text(), re.M)

    assert {f"Skep{alert}" for alert, minutes, _ in CASES if minutes} == ALERTS.keys()
    assert {name: "critical" if mark else "warning" for name, mark in rows} == {
        name: rule["labels"]["severity"] for name, rule in ALERTS.items()
    }


@pytest.mark.parametrize("file", [RULES_FILE, DASHBOARD_FILE], ids=lambda file: file.name)
def test_wheel_and_package_list_the_file(file: Path) -> None:
    path = str(file.relative_to(ROOT))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())

    assert path in project["tool"]["setuptools"]["data-files"]["share/skep"]
    assert path in (ROOT / "packaging/deb/build.sh").read_text()
