"""The alert rules and the Grafana dashboard that Skep ships."""

from __future__ import annotations

import json
from pathlib import Path

import yaml

RULES_FILE = Path(__file__).parents[2] / "helm/skep/files/prometheus-alerts.yaml"
DASHBOARD_FILE = RULES_FILE.with_name("grafana-dashboard.json")
RULES = [
    rule for group in yaml.safe_load(RULES_FILE.read_text())["groups"] for rule in group["rules"]
]
ALERTS = {rule["alert"]: rule for rule in RULES if "alert" in rule}
DASHBOARD = json.loads(DASHBOARD_FILE.read_text())
