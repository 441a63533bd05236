"""Remove managers from the cluster before Kubernetes deletes their pods for good.

    retire_managers.py HOST:PORT CERTIFICATES ADDRESS...

Demotes the manager at each ADDRESS, one after the other, and removes its node. Failed requests are
retried, since the cluster may lack a quorum for a moment; the caller sets the timeout.
"""

from __future__ import annotations

import http.client
import sys
import time
from pathlib import Path

from cluster_api import Cluster

_PAUSE_S = 1.0


def retire(cluster: Cluster, address: str) -> None:
    """Demote the manager at an address, and remove its node. Retry until both succeed."""
    node_id = ""
    last_status = ""
    while True:
        try:
            nodes = cluster.request("GET", "/nodes")
            node = next((candidate for candidate in nodes if _address(candidate) == address), None)
            if node is None:
                if any(candidate["ID"] == node_id for candidate in nodes):
                    cluster.request("DELETE", f"/nodes/{node_id}?force=1")
                return
            node_id = node["ID"]
            if node["Spec"]["Role"] != "worker":
                target = f"/nodes/{node_id}/update?version={node['Version']['Index']}"
                cluster.request("POST", target, {**node["Spec"], "Role": "worker"})
            status = f"{address} is being demoted"
        except (OSError, http.client.HTTPException, ValueError) as error:
            status = f"{address} is not demoted yet: {error}"
        if status != last_status:
            print(status, flush=True)
            last_status = status
        time.sleep(_PAUSE_S)


def _address(node: dict[str, dict[str, str]]) -> str:
    return (node.get("ManagerStatus") or {}).get("Addr", "")


def main() -> None:
    """Retire managers in the order of their addresses."""
    api, certificates, *addresses = sys.argv[1:]
    cluster = Cluster(api, Path(certificates))
    for address in addresses:
        retire(cluster, address)
        print(f"{address} is no longer a manager", flush=True)


if __name__ == "__main__":
    main()
