"""The entitlements of labels. A label of Skep without a decision is for administrators only."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from manager.rollouts.notifications.core.labels import is_inactive_label
from skep.api.access.fields.references import is_reserved_label
from skep.api.access.rights import Requirement
from skep.api.labels import host_access, limited_socket
from skep.api.labels.check import LABELS, to_registry_key
from skep.api.labels.row import LabelScope
from skep.api.types.access import Entitlement
from skep.api.types.stacks import NAMESPACE_LABEL

_PROJECT_LABEL: Final = "com.docker.compose.project"
_MAX_QUOTED_LENGTH: Final = 100

# Each line has a prefix, and the labels below it that need no entitlement. Those that name a host,
# a port, a Vault path, a secret or a service are judged in limits.py and references.py.
_HARMLESS_NAMES: Final = {
    "": "depends_on drain.order max-unavailable publish.address rebalance stateful stop-delay "
    "expires generate keep-versions may-exit rotate schedule",
    "autoscale.": "cpu down-window fallback max memory min paused query query.target requests "
    "tolerance up-window warm-up",
    "dns.": "early",
    "generate.": "length renew timezone",
    "http.": "certificate drain host port preview-host protocol retry trusted-proxies",
    "identity.": "audience file lifetime",
    "ingress.": "health-port policy",
    "rollout.": "bake check.NAME compare cookie deadline header interval max-errors "
    "max-failed-checks max-failed-connections max-latency min-requests notify.format on-fail "
    "replicas resume smoke steps sticky strategy warm-up",
    "schedule.": "missed overlap timezone",
    "secrets.": "change-mode change-signal env.NAME env-file",
    "vault.": "field grace interval mode param.NAME path role template",
}
HARMLESS_LABELS: Final = frozenset(
    f"skep.{prefix}{name}" for prefix, names in _HARMLESS_NAMES.items() for name in names.split()
)
REQUEST_LABELS: Final = frozenset(
    f"skep.{name}{suffix}"
    for name in ("autoscale.prometheus", "rollout.notify", "rollout.prometheus", "rollout.webhook")
    for suffix in ("", ".secret")
)
"""The labels with an address that managers call, or with a secret that they send there."""
PRIVILEGE_LABELS: Final = frozenset(
    label for label in LABELS if label.startswith((host_access.PREFIX, limited_socket.PREFIX))
)
"""The labels whose requirements depend on their values (skep/api/access/privileges.py)."""


def list_label_requirements(labels: Mapping[str, str], scope: LabelScope) -> list[Requirement]:
    """Return the requirements of an object's labels, except those of `PRIVILEGE_LABELS`."""
    requirements = []
    for key in labels:
        if not key.startswith("skep.") and not is_reserved_label(key):
            continue
        name, field = to_registry_key(key), f"the label {key[:_MAX_QUOTED_LENGTH]}"
        if name in REQUEST_LABELS and scope is LabelScope.SERVICE:
            if not is_inactive_label(labels, key):
                requirements.append(Requirement(field, Entitlement.DAEMON_REQUESTS))
        elif name not in HARMLESS_LABELS and not (
            name in PRIVILEGE_LABELS and scope is LabelScope.SERVICE
        ):
            requirements.append(Requirement(field, None))
    return requirements


def list_node_label_requirements(
    labels: Mapping[str, str], stack: str, field: str
) -> list[Requirement]:
    """Return the requirements of the labels that a task puts on its container or on a volume."""
    return [
        Requirement(f"{field} {key[:_MAX_QUOTED_LENGTH]}", None)
        for key, value in labels.items()
        if is_reserved_label(key) or (key in (NAMESPACE_LABEL, _PROJECT_LABEL) and value != stack)
    ]
