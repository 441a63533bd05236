"""Compatibility entry point for the worker that copies directory trees.

A daemon of release 0.2.0 that is still running during an upgrade starts this file by its path.
See docs/reference/formats.md.
"""

import sys

if __name__ == "__main__":
    sys.path.insert(0, __file__.removesuffix("/engine/adapters/tree_copy_process.py"))
    from engine.adapters.worker_main import run_worker

    sys.exit(run_worker("copy", sys.argv[1:], error_fd=1))
