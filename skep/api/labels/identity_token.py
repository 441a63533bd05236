"""The labels by which a service gets its tasks' JWTs as a file."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.labels.secret_variables import list_sources
from skep.api.labels.values import LabelSyntax, label_error, parse_duration, parse_label, unquote
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS

PREFIX: Final = "skep.identity."
AUDIENCE: Final = "skep.identity.audience"
FILE: Final = "skep.identity.file"
LIFETIME: Final = "skep.identity.lifetime"

TOKEN_DIR: Final = "/run/identity"  # noqa: S105 - not a password

VAULT_AUDIENCE: Final = "vault"
"""The audience with which nodes log in to Vault for a task."""
SYNC_AUDIENCE: Final = "skep-sync"
"""The audience with which the leader logs in to Vault. No task gets it."""

LOGIN_LIFETIME_S: Final = 300
MAX_LIFETIME_S: Final = 24 * 3600

_MIN_LIFETIME_S: Final = 10
_DEFAULT_LIFETIME_S: Final = 3600
_DEFAULT_FILE: Final = "token"
_AUDIENCE_SYNTAX: Final = LabelSyntax(
    re.compile(r"[!-+\--~]{1,512}"),
    "write one audience without spaces or commas, such as sts.amazonaws.com",
)
_FILE_SYNTAX: Final = LabelSyntax(
    re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"),
    f"write the name of a file in {TOKEN_DIR}, without the directory",
)


class TokenSettings(Struct, frozen=True):
    """The parsed labels."""

    audience: str
    file_name: str
    lifetime_s: int


def parse_token_settings(labels: Mapping[str, str]) -> TokenSettings | None:
    """Parse a service's labels; return None if they ask for no token. Errors: InvalidSpec."""
    audience = parse_label(labels, AUDIENCE, _AUDIENCE_SYNTAX)
    if not audience:
        for label in (FILE, LIFETIME):
            if labels.get(label):
                raise label_error(label, f"it needs the label {AUDIENCE}")
        return None
    if audience == SYNC_AUDIENCE:
        raise label_error(AUDIENCE, f"{SYNC_AUDIENCE} is reserved for the managers")
    file_name = parse_label(labels, FILE, _FILE_SYNTAX) or _DEFAULT_FILE
    return TokenSettings(audience, file_name, _parse_lifetime_s(labels))


def check_identity_labels(spec: ServiceSpec) -> None:
    """Reject invalid labels, and other files in the token's directory. Errors: InvalidSpec."""
    container = spec.TaskTemplate.ContainerSpec
    if parse_token_settings(spec.Labels) is None or container is None:
        return
    targets = [source.path for source in list_sources(spec.TaskTemplate)]
    targets += [posixpath.normpath(mount.Target) for mount in container.Mounts]
    if any(f"{target}/".startswith(f"{TOKEN_DIR}/") for target in targets):
        raise label_error(
            AUDIENCE, f"the token needs {TOKEN_DIR}: move the mount, secret or config that is there"
        )


def _parse_lifetime_s(labels: Mapping[str, str]) -> int:
    text = unquote(labels.get(LIFETIME, ""))
    if not text:
        return _DEFAULT_LIFETIME_S
    lifetime_s = (parse_duration(text[:100]) or 0) // SECOND_NS
    if not _MIN_LIFETIME_S <= lifetime_s <= MAX_LIFETIME_S:
        raise label_error(LIFETIME, f"write a duration from {_MIN_LIFETIME_S}s to 24h, such as 15m")
    return lifetime_s
