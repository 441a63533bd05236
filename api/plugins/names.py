"""The names of plugins. Each is part of a file's name."""

from __future__ import annotations

import re
from typing import Final

PLUGIN_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
