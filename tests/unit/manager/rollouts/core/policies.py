"""Parse a rollout's policy from labels."""

from __future__ import annotations

from manager.rollouts.core.policy import RolloutPolicy, parse_rollout_policy, validate_labels
from skep.api.labels.table.rollouts import ROLLOUTS
from skep.api.types.services import ServiceSpec

BASE = {"strategy": "canary", "prometheus": "http://metrics"}


def parse_policy(
    labels: dict[str, str], *, base: dict[str, str] = BASE, is_stored: bool = False
) -> RolloutPolicy:
    prefixed = {ROLLOUTS.prefix + key: text for key, text in (base | labels).items()}
    validate_labels(prefixed, prefixed if is_stored else {})
    return parse_rollout_policy(ServiceSpec(Name="web", Labels=prefixed))
