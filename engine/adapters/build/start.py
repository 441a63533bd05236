"""Compatibility entry point for the builder's file operations worker.

A daemon of release 0.2.0 that is still running during an upgrade starts this file by its path.
See docs/reference/formats.md.
"""

import sys

if __name__ == "__main__":
    sys.path.insert(0, __file__.removesuffix("/engine/adapters/build/start.py"))
    from engine.adapters.worker_main import run_worker

    sys.exit(run_worker("fileops", sys.argv[1:], error_fd=1))
