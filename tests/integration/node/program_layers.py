"""Image layers with programs of this machine."""

import io
import os
import re
import tarfile
from functools import cache
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.support.programs import require_program

LOADER_CACHE = "/etc/ld.so.cache"
"""Without it, the loader finds no library outside its default folders."""


def find_program(part, name):
    """Return the real path of a program that packaging/client_programs.sh has installed."""
    return require_program(name, part).resolve()


@cache
def find_system_python():
    """Return the distribution's Python, and the folder of its standard library."""
    python = find_program("system_python", "python")
    return python, Path(run(str(python), "-IS", "-c", "import os; print(os.__file__)")).parent


def copy_programs(programs, files=(), folder="bin"):
    """Return a layer with programs, files and their libraries, at this machine's paths.

    `folder` gets a link to each program.
    """
    linked = [*programs, *(path for path in files if path.suffix == ".so")]
    libraries = re.findall(r"(/\S+) \(0x", run("ldd", *map(str, linked)))
    paths = sorted(
        {os.path.normpath(path) for path in (*programs, *files, *libraries, LOADER_CACHE)}
    )
    buffer = io.BytesIO()
    # Times are kept, since Python compares them with those of its compiled modules.
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as tar:
        for path in paths:
            tar.add(path, path[1:])
        for program in programs:
            if program.parent == Path("/", folder):  # a link would replace the program
                continue
            link = tarfile.TarInfo(f"{folder}/{program.name}")
            link.type, link.linkname = tarfile.SYMTYPE, str(program)
            tar.addfile(link)
    return buffer.getvalue()
