"""The `skep.vault.*` labels of a secret: where its value is in Vault, and how it is fetched.

The driver's options (a stack file's `driver_opts`) have the same names, with or without the prefix.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import list_labels
from skep.api.labels.row import LabelScope
from skep.api.labels.table.vault import (
    VAULT,
    VAULT_FIELD,
    VAULT_GRACE,
    VAULT_INTERVAL,
    VAULT_MODE,
    VAULT_PARAM,
    VAULT_PATH,
    VAULT_ROLE,
    VAULT_TEMPLATE,
)
from skep.api.labels.value_types import label_error
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.process.times import SECOND_NS
from skep.vault.core.values import check_template, split_query, uses_newer_functions

DRIVER: Final = "vault"
PREFIX: Final = VAULT.prefix

_OPTIONS: Final = {
    label.name: label for label in list_labels(VAULT) if LabelScope.SECRET in label.scopes
}
_MAX_PARAMS: Final = 32
_PARAM_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")
# Vault's default policy allows these paths, and their responses contain the cluster's own token.
_TOKEN_PATH: Final = re.compile(r"(?:^|/)auth/token/(?:lookup|renew|revoke)-self$", re.IGNORECASE)


class Mode(StrEnum):
    """How a secret is fetched: `synced` by the leader, or `leased` by a node for each task."""

    SYNCED = "synced"
    LEASED = "leased"


class VaultSource(Struct, frozen=True, kw_only=True):
    """The parsed labels of a secret.

    field, template:  select the value from the response; the default is all fields as JSON.
    role:             the role to log in with; "" for the swarm's default role.
    interval_s:       how often a synced secret is checked for changes.
    refresh_s:        the maximum age of a leased secret before it is refetched; 0 for no limit.
    grace_s:          how long the old lease stays valid after it is replaced.
    params:           the request body for a leased secret; if set, the request is a write.
    """

    path: str
    mode: Mode = Mode.SYNCED
    field: str = ""
    template: str = ""
    role: str = ""
    interval_s: float = VAULT_INTERVAL.default_value / SECOND_NS
    refresh_s: float = 0
    grace_s: float = VAULT_GRACE.default_value / SECOND_NS
    params: dict[str, str] = msgspec.field(default_factory=dict)


def is_synced(spec: SecretSpec) -> bool:
    """Return whether the leader copies a secret's value from Vault."""
    return _has_driver(spec) and not is_leased(spec)


def is_leased(spec: SecretSpec) -> bool:
    """Return whether nodes fetch a secret's value from Vault for each task."""
    return _has_driver(spec) and VAULT_MODE.read(collect_labels(spec)) == Mode.LEASED


def uses_newer_settings(spec: SecretSpec) -> bool:
    """Return whether a secret has settings that release 0.3.0 does not support."""
    labels = collect_labels(spec) if _has_driver(spec) else {}
    return (
        "?" in labels.get(VAULT_PATH.name, "")
        or (is_leased(spec) and bool(labels.get(VAULT_INTERVAL.name)))
        or uses_newer_functions(labels.get(VAULT_TEMPLATE.name, "")[: VAULT_TEMPLATE.max_length])
    )


def collect_labels(spec: SecretSpec) -> dict[str, str]:
    """Return a secret's `skep.vault.*` labels, including its driver's options as labels."""
    labels = {key: value for key, value in spec.Labels.items() if key.startswith(PREFIX)}
    return _convert_options(spec) | labels


def validate_labels(spec: SecretSpec) -> dict[str, str]:
    """Validate a client's spec, and return its Vault labels. Errors: InvalidSpec."""
    parse_source(spec)
    return collect_labels(spec)


def has_same_lease(stored: SecretSpec, new: SecretSpec) -> bool:
    """Return whether two leased secrets have the same settings. Errors: InvalidSpec.

    Any difference needs a new version, because a node gets the labels of a version only once.
    """
    return parse_source_labels(collect_labels(stored)) == parse_source_labels(collect_labels(new))


def check_vault_driver(spec: SecretSpec | ConfigSpec, stored: Mapping[str, str]) -> None:
    """Reject new or changed Vault labels unless the driver is Vault. Errors: InvalidSpec."""
    if isinstance(spec, SecretSpec) and _has_driver(spec):
        return
    for label, value in spec.Labels.items():
        if label.startswith(PREFIX) and value != stored.get(label):
            raise label_error(label, f"it needs --driver {DRIVER}, or `driver` in a stack file")


def parse_source(spec: SecretSpec) -> VaultSource | None:
    """Parse a secret's labels; return None if its driver is not Vault. Errors: InvalidSpec."""
    if not _has_driver(spec):
        return None
    labels = collect_labels(spec)
    for label, value in _convert_options(spec).items():
        if label not in _OPTIONS and not label.startswith(VAULT_PARAM.prefix):
            names = ", ".join(name.removeprefix(PREFIX) for name in _OPTIONS)
            raise InvalidSpec(
                f"the driver {DRIVER} has no option {json.dumps(label.removeprefix(PREFIX)[:64])}: "
                f"its options are {names}"
            )
        if labels[label] != value:
            raise label_error(label[:100], "the driver's option has another value: remove one")
    return parse_source_labels(labels)


def parse_source_labels(labels: Mapping[str, str]) -> VaultSource:
    """Parse the result of `collect_labels`. Errors: InvalidSpec."""
    source = VaultSource(
        path=_parse_path(labels),
        mode=Mode(VAULT_MODE.parse(labels)),
        field=VAULT_FIELD.parse(labels),
        template=VAULT_TEMPLATE.parse(labels),
        role=VAULT_ROLE.parse(labels),
        interval_s=VAULT_INTERVAL.parse(labels) / SECOND_NS,
        grace_s=VAULT_GRACE.parse(labels) / SECOND_NS,
        params=_parse_params(labels),
    )
    if problem := check_template(source.template):
        raise VAULT_TEMPLATE.error(problem)
    if source.field and source.template:
        raise VAULT_TEMPLATE.error(f"{VAULT_FIELD} selects the value too: remove one of them")
    if source.mode is Mode.LEASED and VAULT_INTERVAL.is_set(labels):
        source = replace(source, refresh_s=source.interval_s)
    if source.params and split_query(source.path)[1]:
        raise VAULT_PATH.error("a version can be read, but parameters make the request a write")
    if source.mode is Mode.SYNCED and (source.params or VAULT_GRACE.is_set(labels)):
        label = VAULT_PARAM.prefix + min(source.params) if source.params else VAULT_GRACE.name
        raise label_error(label, f"it needs {VAULT_MODE}=leased")
    if source.mode is Mode.SYNCED and "{{" in source.path:
        raise VAULT_PATH.error(f"a task's placeholders need {VAULT_MODE}=leased")
    return source


def expand_placeholders(labels: Mapping[str, str], expand: Callable[[str], str]) -> dict[str, str]:
    """Return a leased secret's labels with task placeholders expanded in the path and params."""
    return {
        label: expand(value)
        if label == VAULT_PATH.name or label.startswith(VAULT_PARAM.prefix)
        else value
        for label, value in labels.items()
    }


def _has_driver(spec: SecretSpec) -> bool:
    return spec.Driver is not None and spec.Driver.Name == DRIVER


def _convert_options(spec: SecretSpec) -> dict[str, str]:
    options = {} if spec.Driver is None else spec.Driver.Options
    return {PREFIX + key.removeprefix(PREFIX): value for key, value in options.items()}


def _parse_path(labels: Mapping[str, str]) -> str:
    path = VAULT_PATH.parse(labels)
    if not path:
        raise InvalidSpec(
            f"the driver {DRIVER} needs the label {VAULT_PATH}: write {VAULT_PATH.type.hint}"
        )
    if _TOKEN_PATH.search(split_query(path)[0]):
        raise VAULT_PATH.error("the cluster's own token cannot be a secret")
    return path


def _parse_params(labels: Mapping[str, str]) -> dict[str, str]:
    params = VAULT_PARAM.select(labels)
    if len(params) > _MAX_PARAMS or not all(map(_PARAM_NAME.fullmatch, params)):
        raise VAULT_PARAM.error(
            f"write at most {_MAX_PARAMS} parameters, with names such as common_name"
        )
    return {name: VAULT_PARAM.parse_text(text) for name, text in params.items()}
