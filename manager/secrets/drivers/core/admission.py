"""Validate the secrets that a plugin supplies."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.plugins.names import is_plugin_name
from skep.api.types.secrets import SecretSpec


def check_plugin_secret(spec: SecretSpec) -> None:
    """Reject an invalid name of a plugin, and data beside it. Errors: InvalidSpec.

    The plugin need not run yet: it is looked up when a task needs the secret.
    """
    if spec.Driver is None or not spec.Driver.Name:
        raise InvalidSpec("secret driver must have a name")
    name = spec.Driver.Name
    if not is_plugin_name(name):  # the name becomes part of a path
        raise InvalidSpec(
            f"secret driver {name[:100]!r}: write generate, vault, or the name of a "
            "plugin's socket or spec file, in up to 64 letters, digits and _ . -, or a name from "
            "`docker plugin ls`"
        )
    if spec.Data:
        raise InvalidSpec(f"a secret of the driver {name} takes no data: the plugin supplies it")
