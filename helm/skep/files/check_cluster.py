"""Check a cluster through its Docker API, as `helm test` does.

    check_cluster.py HOST:PORT CERTIFICATES MANAGERS

CERTIFICATES is a directory with ca.pem, cert.pem and key.pem. Exits with 1 unless MANAGERS managers
are reachable, one of them is the leader, and a config can be created and removed.
"""

from __future__ import annotations

import sys
from pathlib import Path

from cluster_api import Cluster

_CONFIG = {"Name": "helm-test", "Data": "eA=="}


def main() -> int:
    """Print the cluster's status; return the exit code."""
    address, certificates, expected = sys.argv[1:]
    cluster = Cluster(address, Path(certificates))
    nodes = cluster.request("GET", "/nodes")
    managers = [node["ManagerStatus"] for node in nodes if node.get("ManagerStatus")]
    reachable = sum(manager.get("Reachability") == "reachable" for manager in managers)
    leaders = sum(bool(manager.get("Leader")) for manager in managers)
    print(f"{len(nodes)} nodes, {reachable} of {expected} managers reachable, {leaders} leads")
    for old in cluster.request("GET", "/configs"):
        if old["Spec"]["Name"] == _CONFIG["Name"]:
            cluster.request("DELETE", f"/configs/{old['ID']}")
    config = cluster.request("POST", "/configs/create", _CONFIG)
    cluster.request("DELETE", f"/configs/{config['ID']}")
    return int((reachable, leaders) != (int(expected), 1))


if __name__ == "__main__":
    sys.exit(main())
