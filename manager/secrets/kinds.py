"""The differences between secrets and configs, which share all their operations.

The API returns the data of a config. The data of a secret is sent only to tasks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias

from msgspec.structs import replace

from manager.secrets.core.validate import check_config_spec, check_secret_spec
from manager.secrets.sources import check_source_labels, find_source
from manager.state.core.table_types import Table
from manager.state.core.tables import CONFIGS, SECRETS
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import T, check_version_label
from skep.api.types.configs import Config as ApiConfig
from skep.api.types.configs import ConfigSpec
from skep.api.types.objects import ClusterObject, ObjectVersion
from skep.api.types.secrets import Secret as ApiSecret
from skep.api.types.secrets import SecretSpec
from skep.process.times import to_api_time

Spec: TypeAlias = SecretSpec | ConfigSpec


@dataclass(frozen=True, slots=True)
class SecretOrConfigKind(Generic[T]):
    """The types and hooks that specialize the shared operations for secrets or for configs.

    factory:   builds a new object from an id and a spec.
    check:     rejects an invalid spec. Errors: InvalidSpec.
    to_api:    converts a stored object to its API representation.
    is_hidden: returns whether an object is internal and therefore omitted from listings.
    """

    table: Table[T]
    spec: type[Spec]
    factory: Callable[[str, Any], T]
    check: Callable[[Any], None]
    to_api: Callable[[T], ClusterObject]
    is_hidden: Callable[[T], bool]


def check_changed_labels(spec: SecretSpec | ConfigSpec, stored: Mapping[str, str]) -> None:
    """Reject new labels that conflict with the object's source or name. Errors: InvalidSpec."""
    check_source_labels(spec, stored)
    check_version_label(spec.Name, spec.Labels, stored)


def _check_secret(spec: SecretSpec) -> None:
    source = find_source(spec)
    if source is not None:
        source.validate(spec)
    check_secret_spec(spec, needs_data=source is None or source.fetch is not None)


def _render_secret(secret: Secret) -> ApiSecret:
    return ApiSecret(
        ID=secret.id,
        Version=ObjectVersion(Index=secret.meta.version_index),
        CreatedAt=to_api_time(secret.meta.created_ns),
        UpdatedAt=to_api_time(secret.meta.updated_ns),
        Spec=replace(secret.spec, Data=b""),
    )


def _render_config(config: Config) -> ApiConfig:
    return ApiConfig(
        ID=config.id,
        Version=ObjectVersion(Index=config.meta.version_index),
        CreatedAt=to_api_time(config.meta.created_ns),
        UpdatedAt=to_api_time(config.meta.updated_ns),
        Spec=config.spec,
    )


SECRET = SecretOrConfigKind(
    table=SECRETS,
    spec=SecretSpec,
    factory=lambda object_id, spec: Secret(id=object_id, spec=spec),
    check=_check_secret,
    to_api=_render_secret,
    is_hidden=lambda secret: secret.is_internal,
)


CONFIG = SecretOrConfigKind(
    table=CONFIGS,
    spec=ConfigSpec,
    factory=lambda object_id, spec: Config(id=object_id, spec=spec),
    check=check_config_spec,
    to_api=_render_config,
    is_hidden=lambda _config: False,
)
