"""Validate leased secrets. The nodes fetch their values: see agent/secrets/leases/."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.container_templates import SAMPLE_CONTEXT, build_expander
from skep.api.templates.errors import TemplateError
from skep.api.templates.limits import Budget
from skep.api.types.secrets import SecretSpec
from skep.vault.core.sources import expand_placeholders, validate_labels


def check_leased_secret(spec: SecretSpec) -> None:
    """Reject a spec with data, invalid settings or invalid placeholders. Errors: InvalidSpec."""
    labels = validate_labels(spec)
    if spec.Data:
        raise InvalidSpec("a leased secret takes no data: each task gets its own from Vault")
    try:
        expand_placeholders(labels, build_expander(SAMPLE_CONTEXT, Budget()))
    except TemplateError as error:
        raise InvalidSpec(f"invalid placeholder in a path or parameter: {error.message}") from error
