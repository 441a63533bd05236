"""Feature gates: features that require a minimum release on all managers.

An older leader ignores unknown labels, so the manager that receives a request must enforce the
gates. A gate opens when the cluster's schema version is raised, after all managers are upgraded.

Labels and write routes are gated by their `since` field in the label and operation tables.
To gate anything else, add an entry to `FEATURES`. Increment `CLUSTER_SCHEMA` once per release.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from fnmatch import fnmatchcase
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core import cron_schedule, dependencies
from manager.rollouts.core import policy
from skep.api.access.table import COMPATIBILITY_ROUTES, IDENTITY_ROUTES, OPERATIONS, find_operation
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.formats import MIN_RELEASE_BY_SCHEMA
from skep.api.labels.backups import map_mount_backup_labels
from skep.api.labels.check import SCOPE_BY_SPEC_TYPE, Spec, convert_new_syntax
from skep.api.labels.http import uses_port_syntax
from skep.api.labels.registry import LABELS
from skep.api.labels.row import Label, LabelScope
from skep.api.labels.standby_copies import map_standby_labels
from skep.api.labels.table.backups import BACKUPS
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.rollout_requests import ROLLOUT_COMPARE, STATUSES
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, ROLLOUTS
from skep.api.labels.table.secrets import ROTATE
from skep.api.labels.table.services import DEPENDS_ON, SCHEDULE, VOLUME_USE
from skep.api.labels.table.standby_copies import STANDBY_COPIES, STANDBY_INTERVAL
from skep.api.labels.table.vault import VAULT
from skep.api.labels.tasks import has_same_tasks
from skep.api.labels.volume_use import map_volume_labels
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec
from skep.vault.core.sources import uses_newer_settings

_SCHEMA_BY_RELEASE: Final = {release: schema for schema, release in MIN_RELEASE_BY_SCHEMA.items()}


class WriteRequest(Struct, frozen=True):
    """A write request: its path, the spec that it sends, and the stored spec that it replaces.

    lacks_data: the request is a rotation without data; the secret's source supplies the new value.
    keeps_secrets: the request is a service rollback that keeps the current secrets.
    stack_fields: the fields that are set in a stack deploy, plan or rollback request.
    level: the compatibility level that the request sets.
    defaults: the stack defaults that a deploy or plan asks for.
    members: one nested request per service, secret and config in a stack deploy or plan.
    """

    path: str
    spec: Spec | None = None
    stored: Spec | None = None
    lacks_data: bool = False
    keeps_secrets: bool = False
    stack_fields: frozenset[str] = frozenset()
    level: CompatibilityLevel | None = None
    defaults: StackDefaults | None = None
    members: tuple[WriteRequest, ...] = ()
    method: str = "POST"


class Feature(Struct, frozen=True, kw_only=True):
    """A gated feature, the schema version that it needs, and how to detect it in a request.

    label:    the label, or label prefix, that enables the feature on objects of `scopes`.
    driver:   the secret driver that also enables the feature; `*` for any.
    is_used:  an optional predicate that detects the feature in a service spec, overriding `label`.
              An update that changes the return value is gated like a first use.
    is_used_by_secret:  like `is_used`, but for a secret spec.
    stack_fields:  the fields of a stack request that enable the feature.
    alternative:   a workaround that needs no upgrade, suggested in the error message.
    """

    name: str
    schema: int
    label: str = ""
    scopes: tuple[LabelScope, ...] = ()
    driver: str = ""
    is_used: Callable[[ServiceSpec], object] | None = None
    is_used_by_secret: Callable[[SecretSpec], bool] | None = None
    stack_fields: tuple[str, ...] = ()
    alternative: str = ""

    def has_label(self, key: str) -> bool:
        """Return whether a label belongs to the feature."""
        return bool(self.label) and f"{key}.".startswith(f"{self.label.rstrip('.')}.")


ROUTE_FEATURES: Final = {
    row.since: Feature(name=row.since.feature, schema=_SCHEMA_BY_RELEASE[row.since.release])
    for row in OPERATIONS
    if row.since is not None
}
IDENTITY: Final = ROUTE_FEATURES[IDENTITY_ROUTES]
NODE_LOCAL_DRIVERS: Final = Feature(name="swarm networks other than overlays", schema=3)
COMPATIBILITY_LEVELS: Final = ROUTE_FEATURES[COMPATIBILITY_ROUTES]
STACK_PATTERNS: Final = Feature(name="patterns and quotas of stacks", schema=5)
STACK_DEFAULTS: Final = Feature(name="the stack defaults of 0.4.0", schema=4)
HOTFIXES: Final = Feature(name="hotfixes", schema=4, stack_fields=("Replace", "SkipCanary"))
REVISION_NOTES: Final = Feature(
    name="messages and commits of revisions", schema=4, stack_fields=("Message", "Commit")
)
IMMEDIATE_ROLLBACKS: Final = Feature(
    name="immediate rollbacks", schema=4, stack_fields=("Immediate",)
)
ENVIRONMENTS: Final = Feature(name="environments", schema=5, stack_fields=("Environment",))
DATA_COPIES: Final = Feature(name="data copies", schema=5, stack_fields=("DataFrom",))
_ROTATION_BY_SOURCE: Final = Feature(name="rotations without a file", schema=3)
_KEPT_SECRETS: Final = Feature(name="rollbacks of services that keep secrets", schema=4)
_NEWER_SPELLINGS: Final = Feature(name="newer spellings of switches and durations", schema=4)

FEATURES: Final = (
    Feature(
        name="newer spellings of schedules",
        schema=3,
        label=SCHEDULE.name,
        is_used=cron_schedule.uses_new_syntax,
    ),
    Feature(
        name="newer spellings of dependencies",
        schema=3,
        label=DEPENDS_ON.name,
        is_used=dependencies.uses_new_syntax,
    ),
    Feature(
        name="newer spellings of rollouts",
        schema=3,
        label=ROLLOUTS.prefix,
        is_used=policy.uses_new_syntax,
    ),
    _ROTATION_BY_SOURCE,
    Feature(name="generated secrets", schema=3, driver="generate"),
    NODE_LOCAL_DRIVERS,
    Feature(name="secrets from Vault", schema=3, driver="vault"),
    Feature(
        name="newer settings of secrets from Vault",
        schema=4,
        label=VAULT.prefix,
        is_used_by_secret=uses_newer_settings,
    ),
    Feature(name="secret drivers", schema=3, driver="*"),
    Feature(
        name="plugin services",
        schema=3,
        is_used=lambda spec: spec.TaskTemplate.PluginSpec is not None,
    ),
    Feature(
        name="rollouts of global services",
        schema=3,
        label=ROLLOUT_STRATEGY.name,
        is_used=policy.is_global_rollout,
    ),
    STACK_DEFAULTS,
    STACK_PATTERNS,
    IMMEDIATE_ROLLBACKS,
    Feature(
        name="comparisons of statuses",
        schema=4,
        label=ROLLOUT_COMPARE.name,
        is_used=lambda spec: STATUSES in spec.Labels.get(ROLLOUT_COMPARE.name, "").lower(),
    ),
    Feature(
        name="several HTTP ports",
        schema=4,
        label=HTTP_TARGET_PORT.name,
        is_used=lambda spec: uses_port_syntax(spec.Labels),
    ),
    _KEPT_SECRETS,
    _NEWER_SPELLINGS,
    REVISION_NOTES,
    ENVIRONMENTS,
    HOTFIXES,
    DATA_COPIES,
    Feature(name="uses of volumes", schema=4, label=VOLUME_USE.name, is_used=map_volume_labels),
    Feature(name=BACKUPS.name, schema=4, label=BACKUPS.prefix, is_used=map_mount_backup_labels),
    Feature(
        name=STANDBY_COPIES.name, schema=5, label=STANDBY_INTERVAL.name, is_used=map_standby_labels
    ),
)


def _list_label_features() -> Iterator[Feature]:
    """Yield a gate for each label, and one for the unknown labels under each reserved prefix."""
    labels = [label for label in LABELS.values() if not label.is_internal]
    for label in labels:
        yield Feature(
            name=label.topic.name, schema=get_schema(label), label=label.prefix, scopes=label.scopes
        )
    for topic in dict.fromkeys(label.topic for label in labels if label.topic.prefix):
        rows = [label for label in labels if label.topic.prefix == topic.prefix]
        scopes = tuple({scope for label in rows for scope in label.scopes})
        yield Feature(
            name=topic.name, schema=min(map(get_schema, rows)), label=topic.prefix, scopes=scopes
        )


def get_schema(label: Label[Any]) -> int:
    """Return the first schema version in which all managers support a label."""
    return _SCHEMA_BY_RELEASE[label.since]


LABEL_FEATURES: Final = tuple(_list_label_features())


class FeatureUnavailable(Conflict):
    """A manager of the cluster is too old for a feature."""

    def __init__(self, feature: Feature) -> None:
        label = f" (label {feature.label.rstrip('.')})" if feature.label else ""
        alternative = f"{feature.alternative}, or " if feature.alternative else ""
        super().__init__(
            f"{feature.name}{label} need a newer version of Skep on all managers: {alternative}"
            "upgrade the managers that run an older version first (skep node ls shows their "
            "versions)"
        )


def check_level(level: CompatibilityLevel, schema: int) -> None:
    """Check that all managers can decode a compatibility level. Errors: FeatureUnavailable."""
    if feature := _find_level_feature(level, schema):
        raise FeatureUnavailable(feature)


def _find_level_feature(level: CompatibilityLevel, schema: int) -> Feature | None:
    feature = COMPATIBILITY_LEVELS
    if (required := _SCHEMA_BY_RELEASE[level]) > feature.schema:
        feature = Feature(name=f"the changes of the level {level}", schema=required)
    return feature if feature.schema > schema else None


def check_stack_defaults(defaults: StackDefaults, schema: int) -> None:
    """Check that all managers can decode a stack's defaults. Errors: FeatureUnavailable."""
    if feature := _find_defaults_feature(defaults, schema):
        raise FeatureUnavailable(feature)


def _find_defaults_feature(defaults: StackDefaults, schema: int) -> Feature | None:
    if schema >= (required := _SCHEMA_BY_RELEASE[defaults]) or defaults is StackDefaults.V0_3:
        return None
    return replace(STACK_DEFAULTS, name=f"the stack defaults of {defaults}", schema=required)


def find_missing_feature(
    request: WriteRequest, schema: int, features: Iterable[Feature] = (*FEATURES, *LABEL_FEATURES)
) -> Feature | None:
    """Return a feature that the request uses but this schema does not support, if any."""
    match = find_operation(request.method, request.path)
    if match is not None and (since := match[0].since) and ROUTE_FEATURES[since].schema > schema:
        return ROUTE_FEATURES[since]
    if request.level and (level_feature := _find_level_feature(request.level, schema)):
        return level_feature
    if request.defaults and (defaults_feature := _find_defaults_feature(request.defaults, schema)):
        return defaults_feature
    newer = [feature for feature in features if feature.schema > schema]
    for part in (request, *request.members):
        if feature := next((feature for feature in newer if _uses_feature(part, feature)), None):
            return feature
        # Reject newer spellings of label values: an older leader would not normalize them.
        if part.spec is not None and _NEWER_SPELLINGS in newer:
            stored = [] if part.stored is None else [part.stored]
            for key, text in convert_new_syntax(part.spec, stored).items():
                return replace(_NEWER_SPELLINGS, label=key, alternative=f"write {key}={text}")
    return None


def _uses_feature(request: WriteRequest, feature: Feature) -> bool:
    if feature is _ROTATION_BY_SOURCE:
        return request.lacks_data
    if feature is _KEPT_SECRETS:
        return request.keeps_secrets
    if not request.stack_fields.isdisjoint(feature.stack_fields):
        return True
    spec, stored = request.spec, request.stored
    if spec is None or not (usage := _get_usage(feature, spec)):
        return False
    # An older release may have stored the labels, so allow updates that leave them unchanged.
    return (
        stored is None
        or (usage, _select_labels(feature, spec))
        != (_get_usage(feature, stored), _select_labels(feature, stored))
        or _triggers_feature(feature, spec, stored)
    )


def _get_usage(feature: Feature, spec: Spec) -> object:
    """Return a truthy value if a spec uses a feature."""
    if feature.is_used_by_secret is not None:
        return isinstance(spec, SecretSpec) and feature.is_used_by_secret(spec)
    if feature.is_used is not None:
        return isinstance(spec, ServiceSpec) and feature.is_used(spec)
    if (
        feature.driver
        and isinstance(spec, SecretSpec)
        and spec.Driver
        and fnmatchcase(spec.Driver.Name, feature.driver)
    ):
        return True
    values = [*_select_labels(feature, spec).values()]
    # The swarm's labels cannot be removed, only emptied.
    is_set = any(values) if isinstance(spec, SwarmSpec) else bool(values)
    return is_set and SCOPE_BY_SPEC_TYPE[type(spec)] in feature.scopes


def _select_labels(feature: Feature, spec: Spec) -> dict[str, str]:
    return {key: value for key, value in spec.Labels.items() if feature.has_label(key)}


def _triggers_feature(feature: Feature, spec: Spec, stored: Spec) -> bool:
    """Return whether an update starts a rollout or rotation, which older leaders cannot run."""
    if isinstance(spec, ServiceSpec) and isinstance(stored, ServiceSpec):
        return feature.has_label(ROLLOUT_STRATEGY.name) and not has_same_tasks(spec, stored)
    if isinstance(spec, SecretSpec | ConfigSpec) and isinstance(stored, SecretSpec | ConfigSpec):
        return feature.has_label(ROTATE.name) and spec.Data not in (b"", stored.Data)
    return False
