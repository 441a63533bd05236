"""`python -m bench.builds`: build Dockerfiles with Skep and with Debian's dockerd and BuildKit.

The images are compared: every file, the configuration, the history. Exits 1 if any differs.
"""

from __future__ import annotations

import argparse
import os
import re
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from bench.builds.bases import base_images
from bench.builds.builders import BUILDERS
from bench.builds.comparison import Project, is_same
from bench.builds.context import make_context
from bench.builds.originals.projects import original_projects
from bench.harness.servers import Reference, Server, Skep
from tests.support.docker_plugins import CONFIGS

_PROJECTS = Path(__file__).parent / "projects"
_DOCKER = BUILDERS / "docker-26.1"
# Header comments of a Dockerfile give its build flags and known differences.
_FLAGS = re.compile(r"^# build: (.*)$", re.MULTILINE)
_KNOWN_DIFFERENCES = re.compile(r"^# differs: (.*?) \(", re.MULTILINE)


def main() -> int:
    """Build and compare the images, and print the differences."""
    options, start_s = _parse_args(), time.time()
    if os.geteuid() != 0:
        sys.exit("the daemons need root")
    if not (_DOCKER.exists() and CONFIGS):
        sys.exit("needs a dockerd and docker's plugins: run make bench-builds")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skep-builds-")))
        servers = []
        for daemon in (Skep(), Reference(_DOCKER)):
            stack.callback(daemon.stop)
            servers.append(daemon.start())
        projects = (original_projects if options.originals else _bundled_projects)(
            directory, servers
        )
        selected_projects = [
            project for project in projects if re.search(options.only, project.name)
        ]
        matches = [is_same(project, *servers, start_s) for project in selected_projects]
    print(f"{sum(matches)} of {len(matches)} images are the same")
    return int(not all(matches))


def _parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench.builds", description=__doc__)
    parser.add_argument("--only", default="", help="the projects whose name matches this pattern")
    parser.add_argument(
        "--originals",
        action="store_true",
        help="download public projects and build their own Dockerfiles, with real packages",
    )
    return parser.parse_args()


def _bundled_projects(directory: Path, servers: Sequence[Server]) -> list[Project]:
    """Load the base images, write the context, and return the Dockerfiles of `projects/`."""
    make_context(directory / "context")
    for server in servers:
        server.docker("load", stdin=base_images())
    projects = []
    for file in sorted(_PROJECTS.glob("*.Dockerfile")):
        text = file.read_text()
        flags = " ".join(_FLAGS.findall(text)).split()
        arguments = ("-f", str(file), *flags, str(directory / "context"))
        projects.append(Project(file.stem, arguments, tuple(_KNOWN_DIFFERENCES.findall(text))))
    return projects


if __name__ == "__main__":
    sys.exit(main())
