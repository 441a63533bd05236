"""The alert rules and the Grafana dashboard, in a real Prometheus that scrapes three managers."""

from __future__ import annotations

import math
import re
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.fakes.web_certificates import make_certificate
from tests.integration.cluster.gateway import (
    Connection,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.prometheus import Prometheus, run_prometheus
from tests.integration.cluster.services import create_service, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, leader_of
from tests.support.monitoring_files import DASHBOARD, RULES
from tests.support.waiting import wait_until

pytestmark = [
    needs_haproxy,
    pytest.mark.skipif(not shutil.which("prometheus"), reason="needs prometheus"),
    pytest.mark.timeout(400),
]

DAY_NS = 86400 * 10**9
VARIABLES = {"$job": "skep", "$service": ".+", "$__rate_interval": "1m"}
SELECTOR = re.compile(r"[\w:]+\{[^}]*\}")
TARGETS = {
    f"{panel['title']}/{target['refId']}": target
    for panel in DASHBOARD["panels"]
    for target in panel.get("targets", ())
}
CANARY = ("-l", "skep.rollout.strategy=canary", "-l", "skep.rollout.steps=50:pause,100")


@pytest.fixture
def monitored(tmp_path: Path) -> Iterator[tuple[Cluster, Prometheus]]:
    with hosts_on_a_lan(3) as hosts, run_prometheus(hosts, tmp_path) as prometheus:
        for host in hosts:
            host.flags = (*host.flags, "--metrics-addr", f"{host.address}:9323")
            host.limit_disk(400)
        create_swarm(hosts, managers=3, heartbeat="2s")
        yield hosts, prometheus


def fill_in(query: str) -> str:
    return re.sub(r"\$\w+", lambda match: VARIABLES[match[0]], query)


def wait_for(read: Callable[[], object], expected: object) -> None:
    try:
        wait_until(lambda: read() == expected, str(expected), 60)
    except AssertionError as error:
        error.add_note(f"found {read()}")
        raise


def wait_for_alerts(prometheus: Prometheus, *expected: str) -> None:
    """Wait until exactly these alerts fire, each once: `NAME` or `NAME SERVICE`."""

    def list_names() -> list[str]:
        labels = [alert["labels"] for alert in prometheus.list_alerts()]
        return sorted(f"{x['alertname'][4:]} {x.get('service', '')}".strip() for x in labels)

    wait_for(list_names, sorted(expected))


def read_panel(prometheus: Prometheus, name: str) -> list[float]:
    """Return a query's values. Fails if two series have one legend, or lack one of its labels."""
    series = prometheus.query(fill_in(TARGETS[name]["expr"]))
    labels = re.findall(r"\{\{(\w+)}}", TARGETS[name]["legendFormat"])
    assert len({tuple(item["metric"][x] for x in labels) for item in series}) == len(series), name
    return [value for item in series if math.isfinite(value := float(item["value"][1]))]


def wait_for_panels(prometheus: Prometheus, expected: dict[str, float]) -> None:
    wait_for(
        lambda: {title: read_panel(prometheus, f"{title}/A") for title in expected},
        {title: [value] for title, value in expected.items()},
    )


def wait_for_data(read: Callable[[str], object], names: set[str]) -> None:
    def list_missing() -> set[str]:
        names.difference_update([name for name in names if read(name)])
        return names

    wait_for(list_missing, set())


def create_pinned(host: Host, name: str, *arguments: str) -> None:
    create_service(host, name, "--constraint", f"node.hostname=={host.hostname}", *arguments)


def create_https_service(host: Host, name: str, age_days: int) -> None:
    certificate = make_certificate(f"{name}.test", start_ns=time.time_ns() - age_days * DAY_NS)
    host.docker("secret", "create", f"{name}-tls", "-", stdin=certificate.pem)
    labels = ("port=80", f"host={name}.test", f"certificate={name}-tls")
    create_service(host, name, "--replicas=0", *(f"-l=skep.http.{x}" for x in labels), "web:1")


def create_healthy_services(host: Host) -> None:
    """Run three services, one of them at a manual gate, and complete a job."""
    load_web([host], {"1": {}, "2": {}})
    create_pinned(host, "web", *CANARY, "-l=skep.http.port=80", "-p=8080:80", "web:1")
    create_pinned(host, "aborted", *CANARY, "web:1")
    create_pinned(host, "halted", *CANARY, "-l=skep.rollout.on-fail=pause", "web:1")
    create_pinned(host, "job", "--mode=replicated-job", "web:1", "true")
    create_https_service(host, "fresh", age_days=1)
    for name in ("web", "aborted", "halted"):
        wait_for_tasks(host, name, 1)
    host.docker(
        "service", "update", "-d", "--label-add=skep.rollout.compare=off", "--image=web:2", "web"
    )


def cause_faults(host: Host) -> list[str]:
    """Break services and certificates; return the alerts that must fire."""
    for name in ("aborted", "halted"):
        host.docker("service", "update", "-d", "--args=false", "--restart-delay=1h", name)
    create_service(host, "stuck", "--constraint=node.hostname==none", "web:1")
    restarts = ("--restart-delay=10ms", "--restart-max-attempts=5")
    create_pinned(host, "crash", *restarts, "web:1", "sleep", "1")
    create_service(host, "empty", "--replicas=0", "-l=skep.http.port=80", "-p=8081:80", "web:1")
    create_https_service(host, "old", age_days=85)
    return [
        "RolloutAborted aborted", "RolloutHalted halted", "TasksStuck stuck", "TasksMissing stuck",
        "TasksRestarting crash", "TasksMissing crash", "GatewayCertificateExpiring",
        "SecretExpiring", "RequestsFailing empty",
    ]  # fmt: skip


def cause_backup_problems(host: Host, folder: Path) -> list[str]:
    """Back up an empty volume, and fail a check; return the alerts that must fire."""
    secret = f"RESTIC_REPOSITORY={folder}\nRESTIC_PASSWORD=test-repository-password\n"
    host.docker("secret", "create", "backups", "-", stdin=secret.encode())
    host.skep("cluster", "label", "skep.backup.repository=backups")
    host.docker("volume", "create", "empty")
    wait_until(lambda: "empty" in host.skep("volume", "ls"), "the volume's report")
    host.skep("volume", "backup", "empty")
    shutil.rmtree(folder)
    host.skep("volume", "check", check=False)
    return ["BackupWarning", "BackupProblem"]


def send_requests(host: Host, port: int):
    return steady_requests(Connection(host_netns(host), host.address, port), pause_s=0.05)


def list_selectors() -> set[str]:
    queries = [item["expr"] for item in (*RULES, *TARGETS.values())]
    selectors = {selector for query in queries for selector in SELECTOR.findall(fill_in(query))}
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            selectors.add(re.fullmatch(r"label_values\((.*), \w+\)", fill_in(variable["query"]))[1])
    return selectors


def test_alerts_and_panels_follow_a_cluster_from_health_to_the_loss_of_quorum(
    monitored, tmp_path
) -> None:
    hosts, prometheus = monitored
    leader = leader_of(hosts)
    survivor, other = (host for host in hosts if host is not leader)
    create_healthy_services(survivor)
    wait_for_panels(prometheus, {"Managers that may fail": 1, "Nodes ready": 3, "Tasks running": 4})
    wait_for_alerts(prometheus)

    alerts = [*cause_backup_problems(survivor, tmp_path / "repository"), *cause_faults(survivor)]
    with send_requests(survivor, 8080), send_requests(survivor, 8081):
        wait_for_data(lambda name: read_panel(prometheus, name), {*TARGETS})
        wait_for_alerts(prometheus, *alerts)

    leader.crash()
    wait_for_alerts(prometheus, *alerts, "QuorumAtRisk", "NodeDown", "ScrapeFailing")
    wait_for_panels(prometheus, {"Managers that may fail": 0, "Nodes down": 1, "Tasks missing": 2})
    with send_requests(survivor, 8080):
        wait_for_data(lambda name: read_panel(prometheus, name), {*TARGETS})
    wait_for_data(lambda selector: prometheus.query(f"{selector}[10m]"), list_selectors())

    other.crash()
    data_root = survivor.root / "data"
    survivor.run(
        "fallocate", "-l", str(shutil.disk_usage(data_root).free - 10**7), f"{data_root}/x"
    )
    lost = ("NoLeader", "NodeDown", "ScrapeFailing", "ScrapeFailing", "DiskLow", "DiskFull")
    wait_for_alerts(prometheus, *alerts, *lost)
    wait_for_panels(prometheus, {"Leader": 0})
