"""Validate specs of secrets and configs."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from manager.secrets.core.keep_label import KEEP_LABEL, parse_keep_count
from manager.secrets.drivers.core.admission import check_plugin_secret, is_plugin_secret
from manager.secrets.expiry.core.label import check_expires
from manager.secrets.generate.core.settings import (
    check_generated_secret,
    check_has_driver,
    is_generated,
)
from manager.state.core.names import check_file_name
from manager.state.core.storable import check_storable
from manager.state.queries.secret_names import check_version_label
from skep.api.cluster_errors import InvalidSpec
from skep.api.container_templates import SAMPLE_CONTEXT, TEMPLATE_NAME, build_expander
from skep.api.templates.errors import CallError, TemplateError
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.swarm_functions import build_payload_functions
from skep.api.types.configs import ConfigSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import (
    Mode,
    check_vault_driver,
    collect_labels,
    expand_placeholders,
    parse_source,
)

SECRET_LIMIT_BYTES = 500 * 1024
CONFIG_LIMIT_BYTES = 1000 * 1024


def check_secret_spec(spec: SecretSpec) -> None:
    """Reject an invalid secret. Errors: InvalidSpec."""
    check_file_name(spec.Name)
    _check_templating(spec.Templating, spec.Data, is_secret=True)
    if is_generated(spec):
        check_generated_secret(spec)
    if (source := parse_source(spec)) is not None:
        if source.mode is Mode.LEASED:
            if spec.Data:
                raise InvalidSpec(
                    "a leased secret takes no data: each task gets its own from Vault"
                )
            _check_placeholders(spec)
            check_storable(spec)
            return
    elif is_plugin_secret(spec):
        check_plugin_secret(spec)
        check_storable(spec)
        return
    _check_size("secret", spec.Data, SECRET_LIMIT_BYTES)
    check_storable(spec)


def check_config_spec(spec: ConfigSpec) -> None:
    """Reject an invalid config. Errors: InvalidSpec."""
    check_file_name(spec.Name)
    _check_templating(spec.Templating, spec.Data, is_secret=False)
    _check_size("config", spec.Data, CONFIG_LIMIT_BYTES)
    check_storable(spec)


def check_changed_labels(spec: SecretSpec | ConfigSpec, stored: Mapping[str, str]) -> None:
    """Reject invalid labels, except those that an older release has stored. Errors: InvalidSpec."""
    check_expires(spec.Labels, stored)
    check_has_driver(spec, stored)
    check_vault_driver(spec, stored)
    check_version_label(spec.Name, spec.Labels, stored)
    if spec.Labels.get(KEEP_LABEL) != stored.get(KEEP_LABEL):
        parse_keep_count(spec.Labels)


def _check_placeholders(spec: SecretSpec) -> None:
    try:
        expand_placeholders(collect_labels(spec), build_expander(SAMPLE_CONTEXT, Budget()))
    except TemplateError as error:
        raise InvalidSpec(f"invalid placeholder in a path or parameter: {error.message}") from error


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
    except UnicodeDecodeError:  # it holds the data
        raise InvalidSpec("a payload that is not text cannot be a template") from None
    except TemplateError as error:
        raise InvalidSpec(error.message) from error
