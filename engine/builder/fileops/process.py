"""Run a large hash or copy job of COPY or ADD (see `jobs.py`) in a worker process."""

from __future__ import annotations

import marshal
import os
from typing import Any

from engine.adapters.worker_launcher import (
    ProcessRunner,
    find_package_path,
    parse_worker_error,
    worker_command,
)
from engine.builder.fileops.errors import decode_error


def run_job(
    runner: ProcessRunner, name: str, arguments: tuple[Any, ...], descriptors: list[int]
) -> str:
    """Run a job with inherited descriptors, and return its result. Errors: SkepError."""
    command = worker_command("fileops", find_package_path("re2", "zstandard"))
    request = marshal.dumps((name, arguments))
    exit_code, stdout, stderr = runner.run(command, request, descriptors=descriptors)
    if exit_code != 0:
        raise decode_error(parse_worker_error(stderr))
    return os.fsdecode(stdout)
