"""Validate the names of legacy and managed plugins."""

from __future__ import annotations

import re
from typing import Final

from skep.api.references import InvalidReference, parse_normalized

# The name of a legacy plugin, which is part of a file's name.
PLUGIN_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")

# The daemon sets this variable, so that it and its manager process find the same plugins.
EXEC_ROOT_VARIABLE: Final = "SKEP_EXEC_ROOT"


def is_plugin_name(name: str) -> bool:
    """Return whether a legacy or a managed plugin can have this name."""
    try:
        return bool(PLUGIN_NAME.fullmatch(name)) or not parse_normalized(name).digest
    except InvalidReference:
        return False
