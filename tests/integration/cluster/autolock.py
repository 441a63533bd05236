"""Read a swarm's unlock key, and unlock a manager."""

from __future__ import annotations

import re

from tests.integration.cluster.host import Host


def parse_unlock_key(output: str) -> str:
    """Return the unlock key in the CLI's output."""
    match = re.search(r"SWMKEY-1-[A-Za-z0-9+/]{43}", output)
    assert match is not None, output
    return match[0]


def unlock(host: Host, key: str) -> str:
    """Run `docker swarm unlock` with a key; return the error, or "" on success."""
    result = host.docker("swarm", "unlock", check=False, stdin=f"{key}\n".encode())
    return result.stderr.strip() if result.returncode else ""
