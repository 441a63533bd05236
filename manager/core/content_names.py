"""Names of older versions of secrets and configs."""

from __future__ import annotations

from typing import Final

from manager.core.objects.config import Config
from manager.core.objects.secret import Secret

VERSION_OF: Final = "skep.version-of"
"""The label of an older version that names its secret or config."""
ROTATE: Final = "skep.rotate"
"""If this label is `auto`, an update with new content creates a version."""

_MAX_NAME_LENGTH: Final = 64
_ID_CHARACTERS: Final = 12


def old_version_name(name: str, object_id: str) -> str:
    """Return the name of an older version."""
    suffix = f".{object_id[:_ID_CHARACTERS]}"
    return name[: _MAX_NAME_LENGTH - len(suffix)] + suffix


def name_in_references(version: Secret | Config) -> str:
    """Return the name by which services refer to a version."""
    return version.spec.Labels.get(VERSION_OF, version.spec.Name)
