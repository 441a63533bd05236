"""Hide variables and credentials from users who lack the right `reveal`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

HIDDEN: Final = "(hidden)"

# The path of a webhook's address is often its only credential.
_WEBHOOK_LABELS: Final = frozenset({"skep.rollout.notify", "skep.rollout.webhook"})
# Skep's labels only name secrets, and Traefik must read its own labels as a viewer.
_PLAIN_PREFIXES: Final = ("skep.", "traefik.")
_CREDENTIAL_KEY: Final = re.compile(
    r"(?:password|passwd|secret|token|credentials?|(?:api|access|secret)[-_.]?key)\Z", re.IGNORECASE
)
_CREDENTIAL_VALUE: Final = re.compile(
    r"://[^/@\s]{1,1024}@|\b(?:pass|password|secret|token)=", re.IGNORECASE
)


def hide_variables(variables: Iterable[str]) -> list[str]:
    """Return `NAME=VALUE` entries without their values."""
    return [f"{entry.partition('=')[0]}={HIDDEN}" if "=" in entry else entry for entry in variables]


def hide_credentials(values: Mapping[str, str]) -> dict[str, str]:
    """Return labels or a driver's options without the values that look like credentials."""
    return {key: HIDDEN if is_credential(key, value) else value for key, value in values.items()}


def is_credential(key: str, value: str) -> bool:
    """Return whether the key or the value of a label or an option suggests a credential."""
    if key in _WEBHOOK_LABELS or _CREDENTIAL_VALUE.search(value):
        return True
    return not key.startswith(_PLAIN_PREFIXES) and _CREDENTIAL_KEY.search(key) is not None
