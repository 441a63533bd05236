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
from skep.api.labels.values import LabelSyntax, label_error, parse_duration, parse_label, unquote
from skep.api.types.configs import ConfigSpec
from skep.api.types.secrets import SecretSpec
from skep.vault.core.settings import ROLE, ROLE_SYNTAX
from skep.vault.core.values import check_template, split_query, uses_newer_functions

DRIVER: Final = "vault"
PREFIX: Final = "skep.vault."
PATH: Final = "skep.vault.path"
MODE: Final = "skep.vault.mode"
FIELD: Final = "skep.vault.field"
TEMPLATE: Final = "skep.vault.template"
INTERVAL: Final = "skep.vault.interval"
GRACE: Final = "skep.vault.grace"
PARAM_PREFIX: Final = "skep.vault.param."

_LABELS: Final = (PATH, MODE, FIELD, TEMPLATE, ROLE, INTERVAL, GRACE)
_DEFAULT_INTERVAL_S: Final = 60.0
_DEFAULT_GRACE_S: Final = 30.0
_MAX_DURATION_S: Final = 30 * 24 * 3600
_MAX_PARAMS: Final = 32
_MAX_VALUE_LENGTH: Final = 16_384
_SEGMENT: Final = r"(?!\.\.?(?:/|$))[^/?#%\\\x00-\x1f\x7f-\x9f]{1,255}"
_PATH_SYNTAX: Final = LabelSyntax(
    re.compile(rf"(?=.{{1,1024}}$)/?{_SEGMENT}(?:/{_SEGMENT})+(?:\?version=[1-9][0-9]{{0,8}})?"),
    "write a path of Vault's API without /v1, such as secret/data/shop/db",
)
_FIELD_SYNTAX: Final = LabelSyntax(
    re.compile(r"[^\x00-\x1f\x7f-\x9f]{1,255}"), "write the name of one field, such as password"
)
_MODE_SYNTAX: Final = LabelSyntax(re.compile("(?i)synced|leased"), "write synced or leased")
_PARAM_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")
# Vault's default policy allows these paths, and their responses contain the cluster's own token.
_TOKEN_PATH: Final = re.compile(r"(?:^|/)auth/token/(?:lookup|renew|revoke)-self$", re.IGNORECASE)


class Mode(StrEnum):
    """The leader copies a synced secret; a node fetches a leased secret for each task."""

    SYNCED = "synced"
    LEASED = "leased"


class VaultSource(Struct, frozen=True, kw_only=True):
    """The parsed labels of a secret.

    field, template:  select the value from the response; without either, it is all fields as JSON.
    role:             the role to log in with; "" for the swarm's.
    interval_s:       the time in which a synced secret follows a change.
    refresh_s:        the age at which a leased secret is fetched again at the latest; 0 for none.
    grace_s:          how long a lease outlives its replacement.
    params:           the body of a leased secret's request, which is a write if there is any.
    """

    path: str
    mode: Mode = Mode.SYNCED
    field: str = ""
    template: str = ""
    role: str = ""
    interval_s: float = _DEFAULT_INTERVAL_S
    refresh_s: float = 0
    grace_s: float = _DEFAULT_GRACE_S
    params: dict[str, str] = msgspec.field(default_factory=dict)


def is_synced(spec: SecretSpec) -> bool:
    """Return whether the leader copies a secret's value from Vault."""
    return _has_driver(spec) and not is_leased(spec)


def is_leased(spec: SecretSpec) -> bool:
    """Return whether nodes fetch a secret's value from Vault for each task."""
    return _has_driver(spec) and unquote(collect_labels(spec).get(MODE, "")).lower() == Mode.LEASED


def uses_newer_settings(spec: SecretSpec) -> bool:
    """Return whether a secret has settings that release 0.3.0 refuses."""
    labels = collect_labels(spec) if _has_driver(spec) else {}
    return (
        "?" in labels.get(PATH, "")
        or (is_leased(spec) and bool(labels.get(INTERVAL)))
        or uses_newer_functions(labels.get(TEMPLATE, "")[:_MAX_VALUE_LENGTH])
    )


def collect_labels(spec: SecretSpec) -> dict[str, str]:
    """Return a secret's `skep.vault.*` labels, including its driver's options as labels."""
    return {**_convert_options(spec), **_select_labels(spec)}


def validate_labels(spec: SecretSpec) -> dict[str, str]:
    """Return the result of `collect_labels` for a client's spec. Errors: InvalidSpec."""
    parse_source(spec)
    return collect_labels(spec)


def has_same_lease(stored: SecretSpec, new: SecretSpec) -> bool:
    """Return whether two leased secrets have the same settings. Errors: InvalidSpec.

    Any difference needs a new version, because a node gets the labels of a version only once.
    """
    return parse_source_labels(collect_labels(stored)) == parse_source_labels(collect_labels(new))


def check_vault_driver(spec: SecretSpec | ConfigSpec, stored: Mapping[str, str]) -> None:
    """Reject labels without the driver, unless they are stored already. Errors: InvalidSpec."""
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
        if label not in _LABELS and not label.startswith(PARAM_PREFIX):
            names = ", ".join(name.removeprefix(PREFIX) for name in _LABELS)
            raise InvalidSpec(
                f"the driver {DRIVER} has no option {json.dumps(label.removeprefix(PREFIX)[:64])}: "
                f"its options are {names} and param.NAME"
            )
        if labels[label] != value:
            raise label_error(label[:100], "the driver's option has another value: remove one")
    return parse_source_labels(labels)


def parse_source_labels(labels: Mapping[str, str]) -> VaultSource:
    """Parse the result of `collect_labels`. Errors: InvalidSpec."""
    source = VaultSource(
        path=_parse_path(labels),
        mode=Mode(parse_label(labels, MODE, _MODE_SYNTAX).lower() or Mode.SYNCED),
        field=parse_label(labels, FIELD, _FIELD_SYNTAX),
        template=_parse_template(labels),
        role=parse_label(labels, ROLE, ROLE_SYNTAX),
        interval_s=_parse_seconds(labels, INTERVAL, 1, _DEFAULT_INTERVAL_S),
        grace_s=_parse_seconds(labels, GRACE, 0, _DEFAULT_GRACE_S),
        params=_parse_params(labels),
    )
    if source.field and source.template:
        raise label_error(TEMPLATE, f"{FIELD} selects the value too: remove one of them")
    if source.mode is Mode.LEASED and unquote(labels.get(INTERVAL, "")):
        source = replace(source, refresh_s=source.interval_s)
    if source.params and split_query(source.path)[1]:
        raise label_error(PATH, "a version can be read, but parameters make the request a write")
    if source.mode is Mode.SYNCED and (source.params or labels.get(GRACE)):
        label = f"{PARAM_PREFIX}{min(source.params)}" if source.params else GRACE
        raise label_error(label, f"it needs {MODE}=leased")
    if source.mode is Mode.SYNCED and "{{" in source.path:
        raise label_error(PATH, f"a task's placeholders need {MODE}=leased")
    return source


def expand_placeholders(labels: Mapping[str, str], expand: Callable[[str], str]) -> dict[str, str]:
    """Return a leased secret's labels with a task's placeholders in its path and parameters."""
    return {
        label: expand(value) if label == PATH or label.startswith(PARAM_PREFIX) else value
        for label, value in labels.items()
    }


def _has_driver(spec: SecretSpec) -> bool:
    return spec.Driver is not None and spec.Driver.Name == DRIVER


def _select_labels(spec: SecretSpec) -> dict[str, str]:
    return {key: value for key, value in spec.Labels.items() if key.startswith(PREFIX)}


def _convert_options(spec: SecretSpec) -> dict[str, str]:
    options = {} if spec.Driver is None else spec.Driver.Options
    return {PREFIX + key.removeprefix(PREFIX): value for key, value in options.items()}


def _parse_path(labels: Mapping[str, str]) -> str:
    text = unquote(labels.get(PATH, ""))
    if not _PATH_SYNTAX.pattern.fullmatch(text):
        if "?" in text:
            raise label_error(PATH, "the only query is ?version=NUMBER, which pins a version of KV")
        if text.endswith("/"):
            raise label_error(PATH, "a path that ends with / is a folder: name one of its values")
    path = parse_label(labels, PATH, _PATH_SYNTAX).removeprefix("/")
    if not path:
        raise InvalidSpec(f"the driver {DRIVER} needs the label {PATH}: {_PATH_SYNTAX.hint}")
    if path.startswith("v1/"):
        raise label_error(PATH, _PATH_SYNTAX.hint)
    if _TOKEN_PATH.search(split_query(path)[0]):
        raise label_error(PATH, "the cluster's own token cannot be a secret")
    return path


def _parse_template(labels: Mapping[str, str]) -> str:
    template = labels.get(TEMPLATE, "")
    if len(template) > _MAX_VALUE_LENGTH:
        raise label_error(TEMPLATE, f"it is longer than {_MAX_VALUE_LENGTH} characters")
    if problem := check_template(template):
        raise label_error(TEMPLATE, problem)
    return template


def _parse_seconds(labels: Mapping[str, str], label: str, min_s: int, default_s: float) -> float:
    text = unquote(labels.get(label, ""))
    if not text:
        return default_s
    duration_ns = parse_duration(text[:100])
    if duration_ns is None or not min_s <= duration_ns / 1e9 <= _MAX_DURATION_S:
        raise label_error(label, f"write a duration from {min_s}s to 30d, such as 30s")
    return duration_ns / 1e9


def _parse_params(labels: Mapping[str, str]) -> dict[str, str]:
    params = {
        label.removeprefix(PARAM_PREFIX): value
        for label, value in labels.items()
        if label.startswith(PARAM_PREFIX)
    }
    if len(params) > _MAX_PARAMS or not all(
        _PARAM_NAME.fullmatch(name) and len(value) <= _MAX_VALUE_LENGTH
        for name, value in params.items()
    ):
        raise label_error(
            f"{PARAM_PREFIX}NAME",
            f"write at most {_MAX_PARAMS} parameters, with names such as common_name and values of "
            f"at most {_MAX_VALUE_LENGTH} characters",
        )
    return params
