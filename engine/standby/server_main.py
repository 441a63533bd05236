"""The standby server's entry point, which sets `sys.path` before it imports libraries."""

from __future__ import annotations

import os
import sys


def main(arguments: list[str]) -> None:
    """Arguments: the libraries' path, the snapshot's descriptor, and `[UDP:TCP:]NAMESPACE`..."""
    library_path, snapshot, *namespaces = arguments
    sys.path += library_path.split(os.pathsep)
    from engine.standby import server  # noqa: PLC0415  (it needs the path)

    server.run(int(snapshot), namespaces)
