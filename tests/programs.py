"""Third-party programs that `make test` installs with packaging/client_programs.sh."""

from pathlib import Path

import pytest

_PARTS = Path(__file__).parents[1] / "build/clients"


def require_program(name, part=None):
    """Return the path of a program; skip the test if it is not installed."""
    path = _PARTS / (part or name) / "env/bin" / name
    if not path.exists():
        pytest.skip(f"{name} is not installed; run packaging/client_programs.sh {part or name}")
    return path
