"""A real Prometheus that scrapes test hosts, with the configuration of prometheus.md."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from tests.integration.cluster.gateway import Connection, host_netns
from tests.integration.cluster.hosts import Cluster
from tests.manual.pages import example
from tests.support.monitoring_files import RULES_FILE
from tests.support.waiting import wait_until


@dataclass
class Prometheus:
    """A client of Prometheus' API."""

    connection: Connection

    def query(self, expression: str) -> list[dict[str, Any]]:
        """Return the series of an instant query."""
        response = self.connection.get(f"/api/v1/query?{urlencode({'query': expression})}")
        assert response.status == 200, (expression, response.body)
        return json.loads(response.body)["data"]["result"]

    def list_alerts(self) -> list[dict[str, Any]]:
        """Return the pending and the firing alerts. Fails if a rule cannot be evaluated."""
        groups = json.loads(self.connection.get("/api/v1/rules").body)["data"]["groups"]
        rules = [rule for group in groups for rule in group["rules"]]
        assert [rule for rule in rules if rule["health"] == "err"] == []
        return [alert for rule in rules for alert in rule.get("alerts", ())]

    def is_ready(self) -> bool:
        """Return whether Prometheus answers queries."""
        with suppress(OSError):
            return self.connection.get("/-/ready").status == 200
        return False


@contextmanager
def run_prometheus(hosts: Cluster, directory: Path) -> Iterator[Prometheus]:
    """Run Prometheus on the first host. The waits in the rules are cut to seconds."""
    rules, config = directory / "rules.yml", directory / "prometheus.yml"
    text = RULES_FILE.read_text().replace("[2m]", "[2s]").replace("> 600", "> 1")
    rules.write_text(re.sub(r"for: \d+m", "for: 0s", text))
    values = {f"node{number}": host.address for number, host in enumerate(hosts, 1)}
    values |= {"15s": "1s", "/usr/share/skep/prometheus-alerts.yaml": str(rules)}
    config.write_text(example("prometheus.md", "prometheus.yml", values))
    netns = host_netns(hosts[0])
    command = [
        "nsenter", f"--net={netns}", "prometheus", f"--config.file={config}", "--log.level=warn",
        f"--storage.tsdb.path={directory / 'data'}", "--web.listen-address=127.0.0.1:9090",
        "--scrape.discovery-reload-interval=200ms",
    ]  # fmt: skip
    with subprocess.Popen(command) as process, closing(Connection(netns, "127.0.0.1", 9090)) as api:
        try:
            prometheus = Prometheus(api)
            wait_until(prometheus.is_ready, "Prometheus", 60)
            yield prometheus
        finally:
            process.kill()
