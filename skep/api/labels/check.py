"""The registry of `skep.*` labels and their scopes, and detection of mistyped labels."""

from __future__ import annotations

import difflib
import json
import re
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct

from skep.api.compatibility import MISTYPED_LABELS, NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.labels.row import LabelScope
from skep.api.types.networks import NetworkCreateRequest


class Label(Struct, frozen=True):
    """A label that Skep reads.

    is_switch: the label is either `auto` (enabled) or `off`.
    is_internal: Skep sets the label itself.
    """

    scopes: tuple[LabelScope, ...] = (LabelScope.SERVICE,)
    is_switch: bool = False
    is_internal: bool = False


_CHECK_PREFIX: Final = "skep.rollout.check."
# The labels under these prefixes end with a name that the user chooses.
_NAME_PREFIXES: Final = (_CHECK_PREFIX, "skep.secrets.env.", "skep.vault.param.")

LABELS: Final[Mapping[str, Label]] = {
    "skep.acme.ca": Label((LabelScope.SWARM,)),
    "skep.acme.directory": Label((LabelScope.SWARM,)),
    "skep.acme.email": Label((LabelScope.SWARM,)),
    "skep.claim": Label((LabelScope.VOLUME,), is_internal=True),
    "skep.autoscale.cpu": Label(),
    "skep.autoscale.down-window": Label(),
    "skep.autoscale.fallback": Label(),
    "skep.autoscale.max": Label(),
    "skep.autoscale.memory": Label(),
    "skep.autoscale.min": Label(),
    "skep.autoscale.paused": Label(),
    "skep.autoscale.prometheus": Label(),
    "skep.autoscale.prometheus.secret": Label(),
    "skep.autoscale.query": Label(),
    "skep.autoscale.query.target": Label(),
    "skep.autoscale.requests": Label(),
    "skep.autoscale.tolerance": Label(),
    "skep.autoscale.up-window": Label(),
    "skep.autoscale.warm-up": Label(),
    "skep.depends_on": Label(),
    "skep.dns.early": Label(is_switch=True),
    "skep.drain.order": Label(),
    "skep.expires": Label((LabelScope.SECRET,)),
    "skep.generate": Label((LabelScope.SECRET,)),
    "skep.generate.length": Label((LabelScope.SECRET,)),
    "skep.generate.renew": Label((LabelScope.SECRET,)),
    "skep.generate.timezone": Label((LabelScope.SECRET,)),
    "skep.host.device-cgroup-rules": Label(),
    "skep.host.devices": Label(),
    "skep.host.gpus": Label(),
    "skep.host.namespaces": Label(),
    "skep.host.privileged": Label(),
    "skep.host.security-opt": Label(),
    "skep.http.certificate": Label(),
    "skep.http.drain": Label(),
    "skep.http.host": Label(),
    "skep.http.port": Label(),
    "skep.http.preview-host": Label(),
    "skep.http.protocol": Label(),
    "skep.http.retry": Label(),
    "skep.http.trusted-proxies": Label(),
    "skep.identity.audience": Label(),
    "skep.identity.file": Label(),
    "skep.identity.lifetime": Label(),
    "skep.identity.issuer": Label((LabelScope.SWARM,)),
    "skep.identity.key-rotation": Label((LabelScope.SWARM,)),
    "skep.ingress.health-port": Label(),
    "skep.ingress.policy": Label(),
    "skep.keep-versions": Label((LabelScope.SECRET, LabelScope.SWARM)),
    "skep.max-unavailable": Label(),
    "skep.may-exit": Label(is_switch=True),
    "skep.overlay.key-rotation": Label((LabelScope.SWARM,)),
    "skep.overlay.port": Label((LabelScope.NETWORK_OPTIONS,)),
    "skep.publish.address": Label(),
    "skep.join-token.ttl": Label((LabelScope.SWARM,)),
    "skep.rebalance": Label((LabelScope.SERVICE, LabelScope.SWARM), is_switch=True),
    "skep.replaced-at": Label((LabelScope.NODE,), is_internal=True),
    "skep.rollout.bake": Label(),
    f"{_CHECK_PREFIX}NAME": Label(),
    "skep.rollout.compare": Label(),
    "skep.rollout.cookie": Label(),
    "skep.rollout.deadline": Label(),
    "skep.rollout.header": Label(),
    "skep.rollout.interval": Label(),
    "skep.rollout.max-errors": Label(),
    "skep.rollout.max-failed-checks": Label(),
    "skep.rollout.max-failed-connections": Label(),
    "skep.rollout.max-latency": Label(),
    "skep.rollout.min-requests": Label(),
    "skep.rollout.notify": Label((LabelScope.SERVICE, LabelScope.SWARM)),
    "skep.rollout.notify.format": Label((LabelScope.SERVICE, LabelScope.SWARM)),
    "skep.rollout.notify.secret": Label((LabelScope.SERVICE, LabelScope.SWARM)),
    "skep.rollout.on-fail": Label(),
    "skep.rollout.prometheus": Label(),
    "skep.rollout.prometheus.secret": Label(),
    "skep.rollout.replicas": Label(),
    "skep.rollout.resume": Label(),
    "skep.rollout.smoke": Label(),
    "skep.rollout.steps": Label(),
    "skep.rollout.sticky": Label(),
    "skep.rollout.strategy": Label(),
    "skep.rollout.warm-up": Label(),
    "skep.rollout.webhook": Label(),
    "skep.rollout.webhook.secret": Label(),
    "skep.rotate": Label((LabelScope.SECRET,), is_switch=True),
    "skep.schedule": Label(),
    "skep.schedule.missed": Label(),
    "skep.schedule.overlap": Label(),
    "skep.schedule.timezone": Label(),
    "skep.secrets.change-mode": Label(),
    "skep.secrets.change-signal": Label(),
    "skep.secrets.env.NAME": Label(),
    "skep.secrets.env-file": Label(),
    "skep.socket.path": Label(),
    "skep.socket.role": Label(),
    "skep.socket.scope": Label(),
    "skep.stateful": Label(),
    "skep.stop-delay": Label(),
    "skep.vault.address": Label((LabelScope.SWARM,)),
    "skep.vault.auth-path": Label((LabelScope.SWARM,)),
    "skep.vault.ca": Label((LabelScope.SWARM,)),
    "skep.vault.field": Label((LabelScope.SECRET,)),
    "skep.vault.grace": Label((LabelScope.SECRET,)),
    "skep.vault.interval": Label((LabelScope.SECRET,)),
    "skep.vault.mode": Label((LabelScope.SECRET,)),
    "skep.vault.namespace": Label((LabelScope.SWARM,)),
    "skep.vault.param.NAME": Label((LabelScope.SECRET,)),
    "skep.vault.path": Label((LabelScope.SECRET,)),
    "skep.vault.role": Label((LabelScope.SECRET, LabelScope.SWARM)),
    "skep.vault.sync-role": Label((LabelScope.SWARM,)),
    "skep.vault.template": Label((LabelScope.SECRET,)),
    "skep.volume": Label((LabelScope.VOLUME,)),
    "skep.version-of": Label((LabelScope.SECRET,), is_internal=True),
}

# An unknown label under one of these prefixes is always rejected.
_RESERVED_PREFIXES: Final = (
    "skep.acme.",
    "skep.autoscale.",
    "skep.generate.",
    "skep.host.",
    "skep.http.",
    "skep.rollout.",
    "skep.schedule.",
    "skep.secrets.",
    "skep.socket.",
    "skep.vault.",
)
_OFF_VALUES: Final = frozenset(
    {"off", "false", "no", "0", "never", "none", "manual", "disabled", ""}
)
_PREFIX: Final = re.compile(r"""[\s"']{0,8}skep(?P<separator>[._-])""", re.IGNORECASE)
_SEPARATORS: Final = re.compile(r"""[\s"'._-]+""")
# Managers index all labels of an object without yielding to the event loop, so limit their number.
COUNT_LIMIT: Final = 5000
_UNINDEXED_SCOPES: Final = (LabelScope.CONTAINER, LabelScope.VOLUME, LabelScope.NETWORK_OPTIONS)
_MAX_QUOTED_LENGTH: Final = 100
_MAX_COMPARED_LENGTH: Final = 48
_MAX_WARNINGS: Final = 20
_TYPO_SIMILARITY: Final = 0.85
_HINT_SIMILARITY: Final = 0.7


class MistypedLabel(InvalidArgument):
    """A label is clearly intended for Skep, but would have no effect."""


def check_labels(
    labels: Mapping[str, str],
    scope: LabelScope,
    stored: Sequence[Mapping[str, str]] = (),
    *,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> list[str]:
    """Return a warning for each label that has Skep's prefix but no effect in this scope.

    stored: the object's current and earlier labels. These are never rejected, to allow updates.
    Errors:  MistypedLabel, for a new label that is clearly a mistake; InvalidArgument for too many.
    """
    if scope not in _UNINDEXED_SCOPES and len(labels) > max([COUNT_LIMIT, *map(len, stored)]):
        raise InvalidArgument(f"{len(labels)} labels are too many: the limit is {COUNT_LIMIT}")
    suspects = [
        key for key in labels if _PREFIX.match(key) and not _has_effect(key, labels[key], scope)
    ]
    if not suspects:
        return []
    unchanged = {key for old in stored for key in suspects if old.get(key) == labels[key]}
    suspects.sort(key=unchanged.__contains__)
    warnings = []
    for key in suspects[:_MAX_WARNINGS]:
        hint, is_mistake = _diagnose(key, scope)
        message = f"label {json.dumps(key[:_MAX_QUOTED_LENGTH])} has no effect: {hint}"
        if is_mistake and key not in unchanged and not MISTYPED_LABELS.is_withheld_at(level):
            raise MistypedLabel(message)
        if hint:
            warnings.append(message)
    if warnings and len(suspects) > _MAX_WARNINGS:
        warnings.append(f"{len(suspects) - _MAX_WARNINGS} more labels of this kind have no effect")
    return warnings


def check_network_labels(
    request: NetworkCreateRequest, level: CompatibilityLevel = NEWEST_LEVEL
) -> str:
    """Return the warnings about a new network's labels and options. Errors: MistypedLabel."""
    warnings = check_labels(request.Labels or {}, LabelScope.NETWORK, level=level)
    warnings += check_labels(request.Options or {}, LabelScope.NETWORK_OPTIONS, level=level)
    return "; ".join(warnings)


def to_registry_key(key: str) -> str:
    """Return a label's key in `LABELS`, which has NAME for a part that the user chooses."""
    return next((f"{prefix}NAME" for prefix in _NAME_PREFIXES if key.startswith(prefix)), key)


def _has_effect(key: str, value: str, scope: LabelScope) -> bool:
    label = LABELS.get(to_registry_key(key))
    if label is None or scope not in label.scopes:
        return False
    return not label.is_switch or value == "auto" or value.lower() in _OFF_VALUES


def _diagnose(key: str, scope: LabelScope) -> tuple[str, bool]:
    """Return a hint for an ineffective label ("" for none), and whether to reject the label."""
    if label := LABELS.get(to_registry_key(key)):
        if scope in label.scopes:
            return "write the value auto or off", True
        return f"Skep reads it only on {' or '.join(label.scopes)}", not label.is_internal
    return _diagnose_unknown(key, scope)


def _diagnose_unknown(key: str, scope: LabelScope) -> tuple[str, bool]:
    name, similarity = _find_closest_label(key[:_MAX_COMPARED_LENGTH])
    scopes = LABELS[name].scopes
    scope_hint = "" if scope in scopes else f" on {' or '.join(scopes)}"
    if similarity >= _TYPO_SIMILARITY:
        return f"write {name}{scope_hint}", True
    for reserved_prefix in _RESERVED_PREFIXES:
        if key.lower().startswith(reserved_prefix):
            valid_labels = ", ".join(label for label in LABELS if label.startswith(reserved_prefix))
            return f"the labels of this kind are {valid_labels}", True
    prefix = _PREFIX.match(key)
    if prefix is None or prefix["separator"] != ".":
        return "", False  # a label such as `skep-demo` is not meant for Skep
    if similarity >= _HINT_SIMILARITY:
        # Clients show no warnings for secrets or the swarm, so reject the label instead.
        is_rejected = scope in scopes and scope is not LabelScope.SERVICE
        return f"Skep has no such label; did you mean {name}{scope_hint}?", is_rejected
    return "Skep has no such label", False


def _find_closest_label(key: str) -> tuple[str, float]:
    """Return the label most similar to a key, ignoring case and separators, and its score."""
    key_parts = _SEPARATORS.split(key.lower().strip(" \t\"'"))[1:]

    def similarity(name: str) -> float:
        is_check = name.startswith(_CHECK_PREFIX)
        if is_check and "check" not in "".join(key_parts[1:2]):
            return 0.0
        name_parts = _SEPARATORS.split(name)[1:]
        count = 2 if is_check else None
        return difflib.SequenceMatcher(
            None, "".join(key_parts[:count]), "".join(name_parts[:count])
        ).ratio()

    scores = {name: similarity(name) for name, label in LABELS.items() if not label.is_internal}
    closest = max(scores, key=scores.__getitem__)
    return closest, scores[closest]
