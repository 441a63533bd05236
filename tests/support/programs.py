"""Third-party programs that `make test` installs with packaging/client_programs.sh."""

from pathlib import Path

import pytest

PARTS = Path(__file__).parents[2] / "build/clients"


def require_program(name, part=None):
    """Return the path of a program; skip the test if it is not installed."""
    part = part or name
    path = PARTS / part / "env/bin" / name
    if not path.exists():
        pytest.skip(f"{part} is not installed; run packaging/client_programs.sh {part}")
    return path
