"""Launcher for another module of this installation; a safe replacement for `python -m NAME`.

    python -P own_program.py NAME ARGUMENTS...

`python -m` searches the working directory first, where anybody could place a `manager` package.
This file imports the packages next to itself instead, so the child runs the same checkout or
installation as the caller.
"""

from __future__ import annotations

import runpy
import sys
from collections.abc import Sequence
from pathlib import Path


def build_command(module: str, arguments: Sequence[str] = ()) -> list[str]:
    """Return the command line that runs `module`, such as `manager`."""
    return [sys.executable, "-P", __file__, module, *arguments]


def _main() -> None:
    # Also before PYTHONPATH. A link stays unresolved, since an upgrade may remove its target.
    sys.path.insert(0, str(Path(__file__).absolute().parents[1]))
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _main()
