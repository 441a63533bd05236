"""Prometheus gauges of the age, expiry and renewal of secrets and configs."""

from __future__ import annotations

from manager.reporting.metrics import Gauge
from manager.secrets.core.sync_problems import find_problem
from manager.secrets.findings import list_expiring_versions, list_visible_versions
from manager.secrets.sources import find_source, get_renewal_ns
from manager.state.core.query import View
from manager.state.queries.secret_versions import (
    get_current_since_ns,
    get_kind_name,
    is_older_version,
)

_LABELS = ("kind", "name")


def build_secret_gauges(view: View, now_ns: int) -> list[Gauge]:
    """Return gauges with at most one sample for each name, however many versions it has."""
    rotations, renewals = {}, {}
    for version in list_visible_versions(view):
        labels = (get_kind_name(version), version.spec.Name)
        if not is_older_version(version):
            rotations[labels] = get_current_since_ns(version) / 1e9
        if due_ns := get_renewal_ns(version):
            renewals[labels] = due_ns / 1e9
    ends: dict[tuple[str, str], float] = {}
    expiring: dict[tuple[str, str], float] = {}
    for item in sorted(list_expiring_versions(view), key=lambda item: item.expiry.end_ns):
        labels = (item.subject.kind, item.subject.name)
        ends.setdefault(labels, item.expiry.end_ns / 1e9)
        expiring[labels] = max(expiring.get(labels, 0.0), float(item.needs_attention(now_ns)))
    problems = (
        (secret.spec.Name, find_problem(view, secret))
        for secret in view.secrets
        if (source := find_source(secret.spec))
        and source.is_synced
        and not is_older_version(secret)
    )
    failing = {
        ("secret", name): float(problem is not None and not problem.is_rollback)
        for name, problem in problems
    }
    gauges = {
        "sync_failing": ("1 if syncing the secret from Vault is failing.", failing),
        "rotation_timestamp_seconds": ("Unix time of the last rotation.", rotations),
        "renewal_timestamp_seconds": ("Unix time of a generated secret's next renewal.", renewals),
        "expiry_timestamp_seconds": ("Earliest expiry of the current and in-use versions.", ends),
        "expiring": ("1 if a current or in-use version expires soon or has expired.", expiring),
    }
    return [
        Gauge(f"skep_secret_{name}", help_text, [*values.items()], _LABELS)
        for name, (help_text, values) in gauges.items()
    ]
