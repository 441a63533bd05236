"""The process that digests or copies many files: `python -I -S start.py PACKAGES`.

Standard input has the name of a job of `jobs.py` and its arguments, marshalled; the descriptors
that they name are inherited. PACKAGES is where installed packages are. Standard output gets what
the job returns, or `KIND TEXT` with the exit code 1.
"""

from __future__ import annotations

import marshal
import os
import sys

from engine.builder.fileops.errors import words

_MAX_WORDS = 2000


def main() -> int:
    """Do the job; return the exit code."""
    sys.path += sys.argv[1].split(os.pathsep)
    from engine.builder.fileops import jobs  # noqa: PLC0415 needs the path

    name, arguments = marshal.loads(sys.stdin.buffer.read())  # noqa: S302 from the daemon
    os.umask(0)
    code = 0
    try:
        result = getattr(jobs, name)(*arguments) or ""
    except Exception as error:  # told to the daemon, which raises it again
        result, code = words(error)[:_MAX_WORDS], 1
    os.write(1, result.encode(errors="surrogateescape"))
    return code
