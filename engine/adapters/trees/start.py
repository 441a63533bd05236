"""Compatibility entry point for a running 0.2.0 daemon; see docs/reference/formats.md."""

import sys

if __name__ == "__main__":
    sys.path.insert(0, __file__.removesuffix("/engine/adapters/trees/start.py"))
    from engine.adapters.worker_main import run_worker

    sys.exit(run_worker("archive", sys.argv[1:], error_fd=2))
