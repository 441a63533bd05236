"""Feature gates: features that require a minimum release on all managers.

An older leader ignores labels that it does not know, so the manager that receives a request must
reject it. The schema version of the cluster's state is raised once all managers support it.

To add a feature, increment `CLUSTER_SCHEMA` (once per release) and add an entry to `FEATURES`. A
test fails if a new label or a new write route has no entry.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from fnmatch import fnmatchcase
from typing import Final, TypeAlias

from msgspec import Struct

from manager.orchestrator.core import cron_schedule, dependencies
from manager.rollouts.analysis.core import criteria
from manager.rollouts.core import policy
from skep.api.errors import Conflict
from skep.api.types.claims import VOLUME_LABEL, has_volume_label
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.swarm import SwarmSpec
from skep.vault.core.sources import uses_newer_settings

Spec: TypeAlias = ServiceSpec | SecretSpec | ConfigSpec | SwarmSpec


class WriteRequest(Struct, frozen=True):
    """A write request: its path, the spec that it sends, and the stored spec that it replaces.

    lacks_data: it is a rotation that leaves the value to the secret's source.
    keeps_secrets: it is a service's rollback that asks to leave the secrets alone.
    stack_fields: the fields that it sets, if it is a stack's deploy, plan or rollback.
    """

    path: str
    spec: Spec | None = None
    stored: Spec | None = None
    lacks_data: bool = False
    keeps_secrets: bool = False
    stack_fields: frozenset[str] = frozenset()


class Feature(Struct, frozen=True, kw_only=True):
    """A gated feature, the schema version that it needs, and how to detect it in a request.

    routes:   patterns of paths, with `*` for a variable part.
    label:    the label, or label prefix, that enables the feature on specs of `spec_types`.
    driver:   the secret driver that also enables the feature; `*` for any.
    is_used:  if set, decides whether a service spec uses the feature, instead of the label.
    is_used_by_secret:  the same for a secret's spec.
    stack_fields:  the fields of a stack's request that enable the feature.
    """

    name: str
    schema: int
    routes: tuple[str, ...] = ()
    label: str = ""
    spec_types: tuple[type[Spec], ...] = (ServiceSpec,)
    driver: str = ""
    is_used: Callable[[ServiceSpec], bool] | None = None
    is_used_by_secret: Callable[[SecretSpec], bool] | None = None
    stack_fields: tuple[str, ...] = ()

    def has_route(self, path: str) -> bool:
        """Return whether a path belongs to the feature."""
        return any(fnmatchcase(path, pattern) for pattern in self.routes)

    def has_label(self, key: str) -> bool:
        """Return whether a label belongs to the feature."""
        return bool(self.label) and (key == self.label or key.startswith(f"{self.label}."))


NOTIFICATIONS: Final = Feature(name="notifications", schema=3, label="skep.rollout.notify")
IDENTITY: Final = Feature(
    name="identity tokens",
    schema=3,
    label="skep.identity",
    spec_types=(ServiceSpec, SwarmSpec),
    routes=("/cluster/identity/*",),
)
EXPIRING_JOIN_TOKENS: Final = Feature(
    name="join tokens that expire", schema=3, label="skep.join-token", spec_types=(SwarmSpec,)
)
NODE_LOCAL_DRIVERS: Final = Feature(name="swarm networks other than overlays", schema=3)
COMPATIBILITY_LEVELS: Final = Feature(
    name="compatibility levels", schema=4, routes=("/cluster/compatibility",)
)
STACK_DEFAULTS: Final = Feature(name="the stack defaults of 0.4.0", schema=4)
HOTFIXES: Final = Feature(name="hotfixes", schema=4, stack_fields=("Replace", "SkipCanary"))
REVISION_NOTES: Final = Feature(
    name="messages and commits of revisions", schema=4, stack_fields=("Message", "Commit")
)
IMMEDIATE_ROLLBACKS: Final = Feature(
    name="immediate rollbacks", schema=4, stack_fields=("Immediate",)
)
_ROTATION_BY_SOURCE: Final = Feature(name="rotations without a file", schema=3)
_KEPT_SECRETS: Final = Feature(name="rollbacks of services that keep secrets", schema=4)

FEATURES: Final = (
    Feature(name="rollouts", schema=2, label="skep.rollout", routes=("/services/*/rollout/*",)),
    Feature(name="rollbacks to a revision", schema=2, routes=("/services/*/revisions/*",)),
    Feature(name="scheduled jobs", schema=2, label="skep.schedule"),
    Feature(name="dependencies between services", schema=2, label="skep.depends_on"),
    Feature(
        name="new versions of secrets and configs",
        schema=2,
        label="skep.rotate",
        spec_types=(SecretSpec, ConfigSpec),
        routes=("/secrets/*/rotate", "/configs/*/rotate"),
    ),
    Feature(
        name="newer spellings of schedules",
        schema=3,
        label="skep.schedule",
        is_used=cron_schedule.uses_new_syntax,
    ),
    Feature(
        name="newer spellings of dependencies",
        schema=3,
        label="skep.depends_on",
        is_used=dependencies.uses_new_syntax,
    ),
    Feature(
        name="newer spellings of rollouts",
        schema=3,
        label="skep.rollout",
        is_used=policy.uses_new_syntax,
    ),
    Feature(
        name="rollbacks and dry runs of secrets and configs",
        schema=3,
        routes=("/secrets/*/rollback", "/configs/*/rollback", "/secrets/*/plan", "/configs/*/plan"),
    ),
    _ROTATION_BY_SOURCE,
    Feature(
        name="limits on kept versions",
        schema=3,
        label="skep.keep-versions",
        spec_types=(SecretSpec, ConfigSpec, SwarmSpec),
    ),
    Feature(name="autoscaling policies", schema=3, label="skep.autoscale"),
    Feature(name="stack plans and deploys", schema=3, routes=("/stacks/*",)),
    Feature(
        name="generated secrets",
        schema=3,
        label="skep.generate",
        spec_types=(SecretSpec,),
        driver="generate",
    ),
    Feature(
        name="expiry dates", schema=3, label="skep.expires", spec_types=(SecretSpec, ConfigSpec)
    ),
    Feature(name="changes without a restart", schema=3, label="skep.secrets.change-mode"),
    Feature(name="signals after a change", schema=3, label="skep.secrets.change-signal"),
    Feature(name="access policies", schema=3, routes=("/cluster/access", "/cluster/access/*")),
    EXPIRING_JOIN_TOKENS,
    Feature(name="trust policies", schema=3, routes=("/cluster/trust",)),
    Feature(name="delayed stops", schema=3, label="skep.stop-delay"),
    Feature(
        name="stateful services", schema=3, label="skep.stateful", routes=("/cluster/claims/*",)
    ),
    Feature(name="drains with a deadline", schema=3, routes=("/nodes/*/drain",)),
    Feature(name="cluster volumes", schema=3, routes=("/volumes/*",)),
    Feature(name="drain orders", schema=3, label="skep.drain.order"),
    Feature(name="disruption budgets", schema=3, label="skep.max-unavailable"),
    Feature(name="ports on one address", schema=3, label="skep.publish.address"),
    Feature(name="privileges of services", schema=3, label="skep.host"),
    NODE_LOCAL_DRIVERS,
    Feature(name="limited sockets", schema=3, label="skep.socket"),
    Feature(name="HTTP routes", schema=3, label="skep.http"),
    Feature(name="ACME settings", schema=3, label="skep.acme", spec_types=(SwarmSpec,)),
    Feature(name="secret variables", schema=3, label="skep.secrets.env"),
    Feature(name="secrets as files of variables", schema=4, label="skep.secrets.env-file"),
    Feature(
        name="secrets from Vault",
        schema=3,
        label="skep.vault",
        spec_types=(SecretSpec, SwarmSpec),
        driver="vault",
    ),
    Feature(
        name="newer settings of secrets from Vault",
        schema=4,
        label="skep.vault",
        spec_types=(SecretSpec,),
        is_used_by_secret=uses_newer_settings,
    ),
    Feature(name="secret drivers", schema=3, spec_types=(SecretSpec,), driver="*"),
    Feature(
        name="plugin services",
        schema=3,
        is_used=lambda spec: spec.TaskTemplate.PluginSpec is not None,
    ),
    IDENTITY,
    Feature(name="canaries by header", schema=3, label="skep.rollout.header"),
    Feature(name="canaries by cookie", schema=3, label="skep.rollout.cookie"),
    Feature(name="sticky canaries", schema=3, label="skep.rollout.sticky"),
    Feature(name="comparisons of requests", schema=3, label="skep.rollout.compare"),
    Feature(name="limits on errors", schema=3, label="skep.rollout.max-errors"),
    Feature(name="limits on latency", schema=3, label="skep.rollout.max-latency"),
    Feature(name="minimums of requests", schema=3, label="skep.rollout.min-requests"),
    Feature(name="warm-up times", schema=3, label="skep.rollout.warm-up"),
    Feature(name="credentials for Prometheus", schema=3, label="skep.rollout.prometheus.secret"),
    Feature(name="credentials for webhooks", schema=3, label="skep.rollout.webhook.secret"),
    Feature(name="tolerated failures of checks", schema=3, label="skep.rollout.max-failed-checks"),
    Feature(name="rollouts that resume themselves", schema=3, label="skep.rollout.resume"),
    NOTIFICATIONS,
    Feature(
        name="rollouts of global services",
        schema=3,
        label="skep.rollout.strategy",
        is_used=policy.is_global_rollout,
    ),
    COMPATIBILITY_LEVELS,
    STACK_DEFAULTS,
    IMMEDIATE_ROLLBACKS,
    Feature(
        name="comparisons of statuses",
        schema=4,
        label=criteria.COMPARE,
        is_used=criteria.names_statuses,
    ),
    _KEPT_SECRETS,
    Feature(name="plans of rollbacks", schema=4, routes=("/stacks/*/rollback/plan",)),
    REVISION_NOTES,
    HOTFIXES,
    Feature(
        name="one-off tasks and runs of jobs",
        schema=4,
        routes=("/services/*/one-off", "/services/*/job-run", "/tasks/*/*"),
    ),
    Feature(name="names of starting tasks", schema=4, label="skep.dns.early"),
    Feature(name="services that may end", schema=4, label="skep.may-exit"),
    Feature(name="retries of HTTP requests", schema=4, label="skep.http.retry"),
    Feature(name="adopted volumes", schema=4, routes=("/cluster/claims/adopt",)),
    Feature(name="uses of volumes", schema=4, label=VOLUME_LABEL, is_used=has_volume_label),
)


class FeatureUnavailable(Conflict):
    """A manager of the cluster is too old for a feature."""

    def __init__(self, feature: Feature) -> None:
        label = f" (label {feature.label})" if feature.label else ""
        super().__init__(
            f"{feature.name}{label} need a newer version of Skep on all managers: upgrade the "
            "managers that run an older version first (docker node ls shows their versions)"
        )


def find_missing_feature(
    request: WriteRequest, schema: int, features: Iterable[Feature] = FEATURES
) -> Feature | None:
    """Return a feature that the request uses but this schema does not support, if any."""
    return next(
        (
            feature
            for feature in features
            if feature.schema > schema and _uses_feature(request, feature)
        ),
        None,
    )


def _uses_feature(request: WriteRequest, feature: Feature) -> bool:
    if feature.has_route(request.path) or (feature is _ROTATION_BY_SOURCE and request.lacks_data):
        return True
    if feature is _KEPT_SECRETS:
        return request.keeps_secrets
    if not request.stack_fields.isdisjoint(feature.stack_fields):
        return True
    spec, stored = request.spec, request.stored
    if spec is None or not _is_in_spec(feature, spec):
        return False
    # An older release may have stored the labels. Such a service must remain scalable.
    return (
        stored is None
        or _labels(feature, spec) != _labels(feature, stored)
        or _has_new_content(spec, stored)
    )


def _is_in_spec(feature: Feature, spec: Spec) -> bool:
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
    return isinstance(spec, feature.spec_types) and bool(_labels(feature, spec))


def _labels(feature: Feature, spec: Spec) -> dict[str, str]:
    return {key: value for key, value in spec.Labels.items() if feature.has_label(key)}


def _has_new_content(spec: Spec, stored: Spec) -> bool:
    """Return whether an update replaces a service's tasks, or a secret's or config's data."""
    return _content(spec) not in (b"", _content(stored))


def _content(spec: Spec) -> object:
    """Return the part of a spec that `_has_new_content` compares; b"" if there is none."""
    if isinstance(spec, SwarmSpec):
        return b""
    return (spec.TaskTemplate, spec.EndpointSpec) if isinstance(spec, ServiceSpec) else spec.Data
