"""Publish a release to a fleet's laptop."""

import subprocess
import sys
from contextlib import contextmanager

from tests.integration.cluster.lan import run
from tests.integration.node.debian import REPOSITORY
from tests.suite.namespaces import machine_network
from tests.support.release import ADDRESS, PORT
from tests.support.waiting import wait_until


@contextmanager
def publish(fleet, release):
    """Serve dist/ on the laptop's loopback, which the servers do not reach.

    pip finds only the client's libraries. Yields a function that lists the requested files.
    """
    libraries, log = fleet.home.parent / "libraries", fleet.home.parent / "requests.log"
    with machine_network():
        flags = ("-q", f"--constraint={REPOSITORY}/constraints.txt", f"--dest={libraries}")
        run(sys.executable, "-m", "pip", "download", *flags, str(release.client_wheel))
    (libraries / release.client_wheel.name).unlink()
    fleet.variables |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(libraries), "PYTHONPATH": ""}

    def list_requests():
        lines = log.read_text().splitlines()
        return [line.rpartition("/")[2] for line in lines if " url:" in line]

    httpd = ("busybox", "httpd", "-f", "-vv", "-p", f"127.0.0.1:{PORT}", "-h", release.dist)
    with log.open("w") as file, subprocess.Popen([*fleet.enter, *httpd], stderr=file) as server:
        try:
            wait_until(lambda: fleet.run(f"ss -Hltn sport = :{PORT}"), "the release's server")
            yield list_requests
        finally:
            server.terminate()


def format_wheel_address(release):
    """Return the address of the client's wheel, with the checksum that the release lists."""
    lines = (release.folder / "SHA256SUMS").read_text().splitlines()
    name = release.client_wheel.name
    (sha256,) = [line.split()[0] for line in lines if line.endswith(name)]
    return f"{ADDRESS}/{release.version}/{name}#sha256={sha256}"
