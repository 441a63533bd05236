"""The standby server's entry point, which sets `sys.path` before it imports libraries."""

from __future__ import annotations

import os
import sys


def main(arguments: list[str]) -> None:
    """Run the standby server.

    `arguments` are the library search path, the snapshot's descriptor, and one
    `[UDP_FD:TCP_FD:]NAMESPACE` for each network namespace.
    """
    library_path, snapshot, *namespaces = arguments
    sys.path += library_path.split(os.pathsep)
    from engine.standby import server  # noqa: PLC0415  (needs the extended sys.path)

    server.run(int(snapshot), namespaces)
