"""Find resources that a test or a swarm left behind on the machine."""

from __future__ import annotations

import os
import re
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import read_cmdline, run

# The id of another test's container may contain a short name by chance.
_RANDOM_ID = re.compile(r"[0-9a-f]{12,}")


def find_leftovers(name: str) -> dict[str, list[str]]:
    """Return the namespaces, links, tables, mounts, processes, cgroups and files with this name."""
    resources = {
        "namespaces": run("ip", "netns").splitlines(),
        "links": run("ip", "-o", "link").splitlines(),
        "tables": run("nft", "list", "tables").splitlines(),
        "mounts": Path("/proc/self/mountinfo").read_text().splitlines(),
        "processes": [
            read_cmdline(int(pid)).replace(b"\0", b" ").decode()
            for pid in os.listdir("/proc")
            if pid.isdecimal()
        ],
        "groups": [str(path) for path in Path("/sys/fs/cgroup").glob(f"*/*{name}*")],
        "directories": os.listdir("/tmp"),
    }
    matches = {
        kind: [line for line in lines if name in _RANDOM_ID.sub("-", line)]
        for kind, lines in resources.items()
    }
    return {kind: lines for kind, lines in matches.items() if lines}


def find_swarm_leftovers(host: Host) -> list[str]:
    """Return the swarm networks, links, namespaces and files on a host that has left the swarm."""
    scopes = host.docker("network", "ls", "--format", "{{.Name}} {{.Scope}}").stdout.splitlines()
    links = host.run("ip", "-o", "link", "show", "type", "vxlan").splitlines()
    sandboxes = [name for name in host.leftovers()["netns"] if name.endswith("-sbox")]
    return [
        *(line for line in scopes if line.endswith(" swarm")),
        *links,
        *sandboxes,
        *map(str, (host.root / "exec").glob("gateway")),
        *map(str, (host.root / "exec").glob("credentials")),
        *map(str, (host.root / "exec").glob("overlay.journal*")),
        *map(str, (host.root / "exec" / "tasks").glob("*")),
        *map(str, (host.root / "data" / "swarm").glob("*")),
    ]
