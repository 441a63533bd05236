"""Compare the versions of a secret whose lines are variables. The results contain no values."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from manager.state.objects.secret import Secret
from skep.api.env_files import parse_env_secret
from skep.api.errors import InvalidArgument
from skep.api.field_changes import is_credential_name

# In a damaged file, a line of a key can look like a name.
_USUAL_NAME: Final = re.compile(r"[A-Z_][A-Z0-9_]{0,49}|[a-z_]{1,30}")
_URL_WITH_PASSWORD: Final = re.compile(r"://[^:/@\s]{0,200}:[^@\s]{1,500}@")
_MAX_LISTED_NAMES: Final = 10


def list_changed_variables(old: bytes, new: bytes) -> list[str]:
    """Return the names of the variables that are added, removed or changed."""
    before, after = _parse(old), _parse(new)
    return sorted(name for name in {*before, *after} if before.get(name) != after.get(name))


def list_reverted_credentials(versions: Iterable[Secret], current: Secret, new: bytes) -> list[str]:
    """Return the credential variables that new data resets to a value from before `current`."""
    present = _parse(current.spec.Data)
    changed = {
        name: value
        for name, value in _parse(new).items()
        if value
        and present.get(name, value) != value
        and (is_credential_name(name) or _URL_WITH_PASSWORD.search(value))
    }
    earlier = (v for v in versions if changed and v.meta.created_ns < current.meta.created_ns)
    return sorted(
        {name for v in earlier for name, _ in _parse(v.spec.Data).items() & changed.items()}
    )


def join_variable_names(names: list[str]) -> str:
    """Return names for a message."""
    shown = [name for name in names if _USUAL_NAME.fullmatch(name)][:_MAX_LISTED_NAMES]
    others = len(names) - len(shown)
    return ", ".join([*shown, f"{others} not named here"] if others else shown)


def _parse(data: bytes) -> dict[str, str]:
    try:
        return parse_env_secret(data)
    except InvalidArgument:  # the check of the services reports it
        return {}
