"""Validate specs of secrets and configs.

The ownership checks prevent name squatting. Users of an access scope may create a secret or config
under any name that no other scope reserves. Without the checks, a value that an administrator later
stores under that name would inherit the existing owner, and a rotation would deliver the value to
the scope's services.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from manager.state.core.names import check_file_name
from manager.state.core.query import Rows, View
from manager.state.core.storable import check_storable
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.queries.scopes import find_scope
from manager.state.queries.secret_versions import (
    get_kind_name,
    get_original_name,
    list_older_versions,
)
from skep.api.cluster_errors import InvalidSpec
from skep.api.container_templates import SAMPLE_CONTEXT, TEMPLATE_NAME, build_expander
from skep.api.errors import Conflict
from skep.api.sealed_values import has_sealed_value
from skep.api.templates.errors import CallError, TemplateError
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.swarm_functions import build_payload_functions
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import expand_placeholders, validate_labels

SECRET_LIMIT_BYTES = 500 * 1024
CONFIG_LIMIT_BYTES = 1000 * 1024


def check_secret_spec(spec: SecretSpec, *, needs_data: bool = True) -> None:
    """Reject an invalid secret. Driver settings are not checked here. Errors: InvalidSpec."""
    check_file_name(spec.Name)
    _check_templating(spec.Templating, spec.Data, is_secret=True)
    if has_sealed_value(spec.Data):
        raise InvalidSpec(
            "the content is sealed, and services would get it still encrypted: name the file with "
            "`sealed: FILE` in the compose file, and run `skep deploy`"
        )
    if needs_data:
        _check_size("secret", spec.Data, SECRET_LIMIT_BYTES)
    check_storable(spec)


def check_leased_secret(spec: SecretSpec) -> None:
    """Reject a leased Vault secret with data, or with invalid settings. Errors: InvalidSpec."""
    labels = validate_labels(spec)
    if spec.Data:
        raise InvalidSpec("a leased secret takes no data: each task gets its own from Vault")
    try:
        expand_placeholders(labels, build_expander(SAMPLE_CONTEXT, Budget()))
    except TemplateError as error:
        raise InvalidSpec(f"invalid placeholder in a path or parameter: {error.message}") from error


def check_config_spec(spec: ConfigSpec) -> None:
    """Reject an invalid config. Errors: InvalidSpec."""
    check_file_name(spec.Name)
    _check_templating(spec.Templating, spec.Data, is_secret=False)
    _check_size("config", spec.Data, CONFIG_LIMIT_BYTES)
    check_storable(spec)


def _check_size(noun: str, data: bytes, limit_bytes: int) -> None:
    if not 0 < len(data) < limit_bytes:
        raise InvalidSpec(f"{noun} data must be larger than 0 and less than {limit_bytes} bytes")


def _check_templating(driver: Driver | None, data: bytes, *, is_secret: bool) -> None:
    """Reject an invalid template before a task would fail on it. Errors: InvalidSpec."""
    if driver is None or not driver.Name:
        return
    if driver.Name != "golang":
        raise InvalidSpec("unrecognized template type")
    functions = build_payload_functions(
        secret=lambda _: b"", config=lambda _: b"", env=lambda _: b""
    )
    try:
        data.decode()
        with suppress(CallError):  # the call may succeed with a real task's values
            context = SAMPLE_CONTEXT.to_record()
            render(TEMPLATE_NAME, data, context, functions, Budget(), is_secret=is_secret)
    except UnicodeDecodeError:  # suppress the cause, which contains the secret data
        raise InvalidSpec("a payload that is not text cannot be a template") from None
    except TemplateError as error:
        raise InvalidSpec(error.message) from error


def check_older_versions(tx: Transaction, spec: SecretSpec | ConfigSpec) -> None:
    """Reject the reuse of a name whose older versions belong to another scope. Errors: Conflict."""
    rows: Rows[Any] = tx.secrets if isinstance(spec, SecretSpec) else tx.configs
    if rows.find(name=spec.Name) is None:
        for version in list_older_versions(rows, spec.Name):
            _check_scope(tx, version, spec.Labels.get(NAMESPACE_LABEL, ""))


def check_relabelling(view: View, stored: Secret | Config, spec: SecretSpec | ConfigSpec) -> None:
    """Reject a stack label that conflicts with the stored owner, which is immutable.

    Errors:  Conflict.
    """
    stack = spec.Labels.get(NAMESPACE_LABEL, "")
    if stored.owner and stack not in ("", stored.spec.Labels.get(NAMESPACE_LABEL)):
        _check_scope(view, stored, stack)


def _check_scope(state: View | Transaction, version: Secret | Config, stack: str) -> None:
    scope = find_scope(state, version)
    if scope is not None and not scope.owns(stack):
        kind, owner = get_kind_name(version), get_owner(version)
        raise Conflict(
            f"{kind} {version.spec.Name} belongs to the stack {owner}, whose users could read a "
            f"new version of {get_original_name(version)}: remove it, choose another name, or "
            f"set the label {NAMESPACE_LABEL}={owner}"
        )
