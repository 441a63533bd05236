"""Find secrets by name, and name the older versions of a secret or config.

Rotating a secret or config creates a new object under the same name. The previous object is kept
under a suffixed name, with a label that holds the original name.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.secrets import VERSION_OF
from skep.api.types.stacks import NAMESPACE_LABEL

VERSION_OF_LABEL: Final = VERSION_OF.name
"""The label on an older version that holds the original name of the secret or config."""

_MAX_NAME_LENGTH: Final = 64
_ID_PREFIX_LENGTH: Final = 12
_MAX_STEM_LENGTH: Final = _MAX_NAME_LENGTH - len(".") - _ID_PREFIX_LENGTH


def format_old_version_name(name: str, object_id: str) -> str:
    """Return the name of an older version: the original name and a prefix of its id."""
    return f"{name[:_MAX_STEM_LENGTH]}.{object_id[:_ID_PREFIX_LENGTH]}"


def check_version_label(name: str, labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Reject a label that would make an object a version of another name. Errors: InvalidSpec.

    A copy of an older version may have the label: its name shows what it is.
    """
    original = labels.get(VERSION_OF_LABEL)
    if original is None or original == stored.get(VERSION_OF_LABEL):
        return
    if not name.startswith(f"{original[:_MAX_STEM_LENGTH]}."):
        raise InvalidSpec(
            f"label {VERSION_OF_LABEL} marks the older versions of a name, and Skep sets it: "
            "remove it, or add a version with `skep secret rotate` or `skep config rotate`"
        )


def get_kind_name(version: Secret | Config) -> str:
    """Return `secret` or `config`."""
    return "secret" if isinstance(version, Secret) else "config"


def get_original_name(version: Secret | Config) -> str:
    """Return the name by which services refer to a version."""
    return version.spec.Labels.get(VERSION_OF_LABEL, version.spec.Name)


def is_older_version(version: Secret | Config) -> bool:
    """Return whether a newer version has replaced a secret or config."""
    return VERSION_OF_LABEL in version.spec.Labels


def find_secret(view: View | Transaction, labels: Mapping[str, str], name: str) -> Secret | None:
    """Return the secret with this name. If `labels` name a stack, its secrets take precedence."""
    stack = labels.get(NAMESPACE_LABEL, "")
    for full_name in (f"{stack}_{name}", name) if stack else (name,):
        secret = view.unfiltered.secrets.find(name=full_name)
        if secret is not None and not secret.is_internal:
            return secret
    return None
