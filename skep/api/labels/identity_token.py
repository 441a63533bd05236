"""The labels that give each task of a service a JWT in a file."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.labels.secret_variables import list_sources
from skep.api.labels.table.privileges import (
    IDENTITY_AUDIENCE,
    IDENTITY_FILE,
    IDENTITY_LIFETIME,
    TOKEN_DIR,
)
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS

VAULT_AUDIENCE: Final = "vault"
"""The audience with which nodes log in to Vault for a task."""

LOGIN_LIFETIME_S: Final = 300
MAX_LIFETIME_S: Final = IDENTITY_LIFETIME.parse_text(IDENTITY_LIFETIME.type.maximum) // SECOND_NS


class TokenSettings(Struct, frozen=True):
    """The parsed labels."""

    audience: str
    file_name: str
    lifetime_s: int


def parse_token_settings(labels: Mapping[str, str]) -> TokenSettings | None:
    """Parse a service's labels; return None if they ask for no token. Errors: InvalidSpec."""
    audience, file_name = IDENTITY_AUDIENCE.parse(labels), IDENTITY_FILE.parse(labels)
    lifetime_s = IDENTITY_LIFETIME.parse(labels) // SECOND_NS
    return TokenSettings(audience, file_name, lifetime_s) if audience else None


def check_identity_labels(spec: ServiceSpec) -> None:
    """Reject invalid labels, and other files in the token's directory. Errors: InvalidSpec."""
    container = spec.TaskTemplate.ContainerSpec
    if parse_token_settings(spec.Labels) is None or container is None:
        return
    targets = [source.path for source in list_sources(spec.TaskTemplate)]
    targets += [posixpath.normpath(mount.Target) for mount in container.Mounts]
    if any(f"{target}/".startswith(f"{TOKEN_DIR}/") for target in targets):
        raise IDENTITY_AUDIENCE.error(
            f"the token needs {TOKEN_DIR}: move the mount, secret or config that is there"
        )
