"""Keep a machine's daemon in the cluster: join with the worker token whenever it is in no swarm.

join_swarm.py --token-file FILE --address IP --manager HOST:PORT... SOCKET
join_swarm.py --check SOCKET      exits with 0 if the daemon is an active node
"""

from __future__ import annotations

import argparse
import http.client
import json
import socket
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_PERIOD_S = 5.0
_TIMEOUT_S = 60.0  # a join waits for the managers


def main() -> int:
    """Poll and join forever; with --check, check the state once."""
    parser = argparse.ArgumentParser(description="Keep a daemon in a cluster.")
    parser.add_argument("socket")
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--token-file", type=Path)
    parser.add_argument("--address")
    parser.add_argument("--manager", action="append", default=[])
    args = parser.parse_args()
    if args.check:
        return int(node_state(args.socket) != "active")
    last_status = ""
    while True:
        try:
            status = join(args.socket, args.token_file, args.address, args.manager)
        except (OSError, http.client.HTTPException, ValueError, KeyError) as error:
            status = f"not in the cluster yet: {error}"
        if status != last_status:
            print(status, file=sys.stderr, flush=True)
            last_status = status
        time.sleep(_PERIOD_S)


def node_state(path: str) -> str:
    """Return the daemon's LocalNodeState: inactive, pending, active, error or locked."""
    state: str = _request(path, "GET", "/info")["Swarm"]["LocalNodeState"]
    return state


def join(path: str, token_file: Path, address: str, managers: list[str]) -> str:
    """Join if the daemon is in no swarm; return a status message."""
    state = node_state(path)
    if state != "inactive":
        return f"the node is {state}"
    request = {
        "ListenAddr": "0.0.0.0:2377",
        "AdvertiseAddr": address,
        "RemoteAddrs": managers,
        "JoinToken": token_file.read_text().strip(),
    }
    _request(path, "POST", "/swarm/join", request)
    return "the node has joined"


def _request(path: str, method: str, target: str, body: Mapping[str, object] | None = None) -> Any:
    """Send a request to the daemon, and return its JSON response. Errors: OSError."""
    connection = http.client.HTTPConnection("daemon", timeout=_TIMEOUT_S)
    connection.sock = socket.socket(socket.AF_UNIX)
    try:
        connection.sock.settimeout(_TIMEOUT_S)
        connection.sock.connect(path)
        content = None if body is None else json.dumps(body)
        connection.request(method, target, content, {"Content-Type": "application/json"})
        response = connection.getresponse()
        result = json.loads(response.read() or b"{}")
        if response.status != http.HTTPStatus.OK:
            raise OSError(f"the daemon returned {response.status}: {result.get('message', '')}")
        return result
    finally:
        connection.close()


if __name__ == "__main__":
    sys.exit(main())
