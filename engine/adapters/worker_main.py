"""Entry point of all worker processes: `python -I -S worker_main.py NAME ARGUMENT...`.

A worker is a module with `main(arguments)`, which returns None, or an error as `KIND TEXT`. The
error goes to stderr after `ERROR_PREFIX`, and the exit code is 1. Python does not cache a script's
bytecode, so this file stays small.

After a package upgrade, the running daemon starts the new version of this file. Its path, the
workers' names and their protocols must therefore stay compatible (docs/reference/formats.md).
"""

from __future__ import annotations

import os
import sys

ERROR_PREFIX = b"skep-worker-error: "  # separates the error from warnings that libraries print
WORKERS = {
    "archive": "engine.adapters.trees.worker",
    "copy": "engine.adapters.tree_copy",
    "fileops": "engine.builder.fileops.worker",
    "forwarding": "engine.adapters.forwarding.worker",
    "standby": "engine.standby.holder",
    "standby-server": "engine.standby.server_main",
    "unpack": "engine.adapters.unpacking.worker",
}


def run_worker(name: str, arguments: list[str], error_fd: int, prefix: bytes = b"") -> int:
    """Run a worker, write its error to `error_fd`, and return the exit code."""
    error = __import__(WORKERS[name], fromlist=["main"]).main(arguments)
    if error is None:
        return 0
    os.write(error_fd, prefix + os.fsencode(error))
    return 1


if __name__ == "__main__":
    sys.path.insert(0, __file__.removesuffix("/engine/adapters/worker_main.py"))
    sys.exit(run_worker(sys.argv[1], sys.argv[2:], 2, ERROR_PREFIX))
