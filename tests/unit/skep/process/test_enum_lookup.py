"""Enums behave the same without the hook of Python 3.11."""

from __future__ import annotations

import subprocess
import sys

SCRIPT = """
from enum import Enum, EnumType
from skep.process.enum_lookup import remove_enum_lookup_hook

Field = Enum("Field", {"ID": 1, "ALIAS": 1, "name": 2})
remove_enum_lookup_hook()
print(Field.ID.value, Field.ALIAS.value, Field.name.value)
print(hasattr(Field, "MISSING"), "__getattr__" in vars(EnumType))
"""


def test_members_are_found_without_the_hook() -> None:
    output = subprocess.check_output([sys.executable, "-c", SCRIPT], text=True)

    assert output.split() == ["1", "1", "2", "False", "False"]
