"""The worker process for large hash and copy jobs. Usage: `fileops PACKAGES`.

Stdin holds a marshalled tuple: the name of a function in `jobs.py`, and its arguments. File
descriptors in the arguments are inherited. PACKAGES is the search path of installed packages. The
job's result is written to stdout.
"""

from __future__ import annotations

import marshal
import os
import sys

from engine.builder.fileops.errors import encode_error

_MAX_ERROR_CHARACTERS = 2000


def main(arguments: list[str]) -> str | None:
    """Run the job; return its error, if any."""
    sys.path += arguments[0].split(os.pathsep)
    from engine.builder.fileops import jobs  # noqa: PLC0415 needs sys.path

    name, job_arguments = marshal.loads(sys.stdin.buffer.read())  # noqa: S302 from the daemon
    os.umask(0)
    try:
        result = getattr(jobs, name)(*job_arguments) or ""
    except Exception as error:  # re-raised in the daemon
        return encode_error(error)[:_MAX_ERROR_CHARACTERS]
    os.write(1, result.encode(errors="surrogateescape"))
    return None
