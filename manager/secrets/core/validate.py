"""Validate specs of secrets and configs."""

from __future__ import annotations

from contextlib import suppress

from manager.state.core.names import check_file_name
from manager.state.core.storable import check_storable
from skep.api.cluster_errors import InvalidSpec
from skep.api.container_templates import SAMPLE_CONTEXT, TEMPLATE_NAME
from skep.api.templates.errors import CallError, TemplateError
from skep.api.templates.execute import render
from skep.api.templates.limits import Budget
from skep.api.templates.swarm_functions import build_payload_functions
from skep.api.types.configs import ConfigSpec
from skep.api.types.objects import Driver
from skep.api.types.secrets import SecretSpec

SECRET_LIMIT_BYTES = 500 * 1024
CONFIG_LIMIT_BYTES = 1000 * 1024


def check_secret_spec(spec: SecretSpec, *, needs_data: bool = True) -> None:
    """Reject an invalid secret, apart from its source's settings. Errors: InvalidSpec."""
    check_file_name(spec.Name)
    _check_templating(spec.Templating, spec.Data, is_secret=True)
    if needs_data:
        _check_size("secret", spec.Data, SECRET_LIMIT_BYTES)
    check_storable(spec)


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
    except UnicodeDecodeError:  # it holds the data
        raise InvalidSpec("a payload that is not text cannot be a template") from None
    except TemplateError as error:
        raise InvalidSpec(error.message) from error
