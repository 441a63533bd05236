"""Validate the names, scopes, values and prerequisites of labels against their definitions."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from msgspec.structs import replace

from skep.api.behavior_changes.v0_3 import MISTYPED_LABELS
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import InvalidArgument
from skep.api.labels.diagnosis import diagnose_label, has_effect, list_ineffective_keys
from skep.api.labels.registry import LABELS, find_label
from skep.api.labels.row import PREFIX, Label, Labels, LabelScope, Prerequisite
from skep.api.labels.table.networks import OVERLAY_PORT
from skep.api.types.configs import ConfigSpec
from skep.api.types.networks import NetworkCreateRequest
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec

Spec: TypeAlias = ServiceSpec | SecretSpec | ConfigSpec | SwarmSpec
SpecT = TypeVar("SpecT", bound=Spec)

SCOPE_BY_SPEC_TYPE: Final[Mapping[type, LabelScope]] = {
    ServiceSpec: LabelScope.SERVICE,
    SecretSpec: LabelScope.SECRET,
    ConfigSpec: LabelScope.SECRET,
    SwarmSpec: LabelScope.SWARM,
}
# Managers index all labels of an object without yielding to the event loop, so limit their number.
MAX_LABEL_COUNT: Final = 5000
_UNINDEXED_SCOPES: Final = (LabelScope.CONTAINER, LabelScope.VOLUME, LabelScope.NETWORK_OPTIONS)
# Invalid values are errors in these scopes. Elsewhere they are warnings, since every release has
# accepted them.
_STRICT_SCOPES: Final = (LabelScope.SERVICE, LabelScope.SECRET, LabelScope.SWARM)
_MAX_QUOTED_LENGTH: Final = 100
_MAX_WARNINGS: Final = 20


class MistypedLabel(InvalidArgument):
    """A label is clearly intended for Skep, but would have no effect."""


class _LabelledObject(NamedTuple):
    """The labels of an object, and its spec if it is a service."""

    labels: Labels
    service: ServiceSpec | None = None

    def meets(self, prerequisite: Prerequisite) -> bool:
        return bool(
            prerequisite.is_met(self.labels)
            and (not self.service or prerequisite.is_met_by_service(self.service))
        )


def normalize_labels(spec: SpecT, stored: Sequence[SpecT] = ()) -> SpecT:
    """Normalize a spec's label values for storage.

    `stored` lists the object's current spec, followed by any earlier ones. A label that would
    replace the service's tasks if changed keeps its current value when the new one is equivalent.
    """
    labels = spec.Labels | convert_new_syntax(spec, stored)
    for key, old in stored[0].Labels.items() if stored and isinstance(spec, ServiceSpec) else ():
        label = find_label(key) if key.startswith(PREFIX) and key in labels else None
        if label and label.replaces_tasks and label.has_same_meaning(old, labels[key]):
            labels[key] = old
    return spec if labels == spec.Labels else replace(spec, Labels=labels)


def convert_new_syntax(spec: Spec, stored: Sequence[Spec]) -> dict[str, str]:
    """Return the labels that use a newer value syntax, converted so that all releases parse them.

    Values that already appear in `stored` are omitted, so that their meaning does not change.
    """
    return {
        key: normalized
        for key, text in spec.Labels.items()
        if (label := LABELS.get(key))
        and SCOPE_BY_SPEC_TYPE[type(spec)] in label.scopes
        and all(old.Labels.get(key) != text for old in stored)
        and (normalized := label.normalize(text)) != text
    }


def check_labels(
    labels: Labels,
    scope: LabelScope,
    stored: Sequence[Labels] = (),
    *,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> list[str]:
    """Validate an object's normalized labels; return warnings for those that have no effect.

    stored: the object's current and earlier labels. Errors that are already present in them are
            reported as warnings, so that the object can still be updated.
    Errors:  same as `check_names`; InvalidSpec for an invalid value or an unmet requirement.
    """
    warnings = check_names(labels, scope, stored, level=level)
    return warnings + _check_values(_LabelledObject(labels), scope, [*map(_LabelledObject, stored)])


def check_service(
    spec: ServiceSpec, stored: Sequence[ServiceSpec], level: CompatibilityLevel = NEWEST_LEVEL
) -> list[str]:
    """Like `check_labels`, but also check the labels' requirements on the service spec."""
    scope, old = LabelScope.SERVICE, [_LabelledObject(old.Labels, old) for old in stored]
    warnings = check_names(spec.Labels, scope, [labels for labels, _ in old], level=level)
    return warnings + _check_values(_LabelledObject(spec.Labels, spec), scope, old)


def check_names(
    labels: Labels,
    scope: LabelScope,
    stored: Sequence[Labels] = (),
    *,
    level: CompatibilityLevel = NEWEST_LEVEL,
) -> list[str]:
    """Return a warning for each label that has Skep's prefix but no effect in this scope.

    stored: the object's current and earlier labels. These are never rejected, to allow updates.
    Errors:  MistypedLabel, for a new label that is clearly a mistake; InvalidArgument, if there
             are too many labels.
    """
    if scope not in _UNINDEXED_SCOPES and len(labels) > max([MAX_LABEL_COUNT, *map(len, stored)]):
        raise InvalidArgument(f"{len(labels)} labels are too many: the limit is {MAX_LABEL_COUNT}")
    ineffective_keys = list_ineffective_keys(labels, scope)
    if not ineffective_keys:
        return []
    unchanged = {key for old in stored for key in ineffective_keys if old.get(key) == labels[key]}
    ineffective_keys.sort(key=unchanged.__contains__)
    warnings = []
    for key in ineffective_keys[:_MAX_WARNINGS]:
        hint, is_mistake = diagnose_label(key, labels[key], scope)
        message = _describe_no_effect(key, hint)
        if is_mistake and key not in unchanged and not MISTYPED_LABELS.is_disabled_at(level):
            raise MistypedLabel(message)
        if hint:
            warnings.append(message)
    if warnings and len(ineffective_keys) > _MAX_WARNINGS:
        warnings.append(
            f"{len(ineffective_keys) - _MAX_WARNINGS} more labels of this kind have no effect"
        )
    return warnings


def check_network_labels(
    request: NetworkCreateRequest, level: CompatibilityLevel = NEWEST_LEVEL
) -> str:
    """Return the warnings about a new network's labels and options. Errors: MistypedLabel."""
    warnings = check_labels(request.Labels or {}, LabelScope.NETWORK, level=level)
    warnings += check_labels(request.Options or {}, LabelScope.NETWORK_OPTIONS, level=level)
    if OVERLAY_PORT.is_set(request.Options or {}) and request.Driver not in ("", "overlay"):
        warnings.append(_describe_no_effect(OVERLAY_PORT.name, "it needs the driver overlay"))
    return "; ".join(warnings)


def _check_values(
    new: _LabelledObject, scope: LabelScope, stored: Sequence[_LabelledObject]
) -> list[str]:
    warnings = []
    for key in new.labels:
        row = find_label(key) if key.startswith(PREFIX) else None
        if row is not None and has_effect(key, new.labels[key], scope):
            try:
                warnings.append(_check_value(row.bind(key), new, scope, stored))
            except InvalidSpec as error:
                if scope in _STRICT_SCOPES:
                    raise
                warnings.append(error.reason)
    return [*filter(None, warnings)]


def _check_value(
    label: Label[Any], new: _LabelledObject, scope: LabelScope, stored: Sequence[_LabelledObject]
) -> str:
    """Return the warning about one label, or "". Errors: InvalidSpec."""
    if not label.is_set(new.labels):
        return ""
    text = new.labels[label.name]
    is_unchanged = any(old.labels.get(label.name) == text for old in stored)
    try:
        value = label.parse_text(text)
    except InvalidSpec as error:
        if not is_unchanged:
            raise
        return error.reason
    for prerequisite in label.needs:
        if prerequisite.scope not in (None, scope) or new.meets(prerequisite):
            continue
        if prerequisite.is_required:
            unmet_error = label.error(f"it needs {prerequisite.text}")
            was_unmet = any(
                label.is_set(old.labels) and not old.meets(prerequisite) for old in stored
            )
            if not was_unmet and not (prerequisite.checked_on_change and is_unchanged):
                raise unmet_error
            return unmet_error.reason
        if value is not None and value is not False:  # a disabled label has no prerequisites
            return _describe_no_effect(label.name, f"it needs {prerequisite.text}")
    return ""


def _describe_no_effect(key: str, reason: str) -> str:
    return f"label {json.dumps(key[:_MAX_QUOTED_LENGTH])} has no effect: {reason}"
