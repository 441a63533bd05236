"""Sync the cluster's join tokens and the managers' unlock key to the release's Secrets.

    share_tokens.py SOCKET MANAGERS_SECRET AGENTS_SECRET

Reads them from the manager at the socket, and writes them through Kubernetes' API with the pod's
service account, which may patch these two Secrets and nothing else. Agents never see the manager
token. A patch with unchanged values does not modify a Secret.
"""

from __future__ import annotations

import argparse
import base64
import http.client
import json
import os
import socket
import ssl
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_PERIOD_S = 5.0
_RETRY_S = 0.5  # until it is shared, only this pod has the unlock key
_TIMEOUT_S = 10.0


def main() -> None:
    """Sync the Secrets forever, and print the status whenever it changes."""
    parser = argparse.ArgumentParser(description="Write join tokens and unlock key to Secrets.")
    parser.add_argument("socket")
    parser.add_argument("managers")
    parser.add_argument("agents")
    parser.add_argument("--account", type=Path, default=_ACCOUNT)
    args = parser.parse_args()
    last_status = ""
    while True:
        pause_s = _PERIOD_S
        try:
            share(args.socket, args.managers, args.agents, args.account)
            status = "the Secrets are up to date"
        except (OSError, http.client.HTTPException, ValueError, KeyError) as error:
            status = f"not shared yet: {error}"
            pause_s = _RETRY_S
        if status != last_status:
            print(status, file=sys.stderr, flush=True)
            last_status = status
        time.sleep(pause_s)


def share(path: str, managers: str, agents: str, account: Path) -> None:
    """Write the manager's current tokens and unlock key to both Secrets."""
    tokens = _get(path, "/swarm")["JoinTokens"]
    unlock_key = _get(path, "/swarm/unlockkey")["UnlockKey"]
    _patch(managers, {"manager-token": tokens["Manager"], "unlock-key": unlock_key}, account)
    _patch(agents, {"worker-token": tokens["Worker"]}, account)


def _get(path: str, target: str) -> Any:
    """Return the manager's JSON response to a GET. Errors: OSError."""
    connection = http.client.HTTPConnection("manager", timeout=_TIMEOUT_S)
    connection.sock = socket.socket(socket.AF_UNIX)
    try:
        connection.sock.settimeout(_TIMEOUT_S)
        connection.sock.connect(path)
        connection.request("GET", target)
        return _read_json(connection.getresponse(), f"GET {target} on the manager")
    finally:
        connection.close()


def _patch(secret: str, values: Mapping[str, str], account: Path) -> None:
    """Merge the values into a Secret. Errors: OSError."""
    host, port = os.environ["KUBERNETES_SERVICE_HOST"], os.environ["KUBERNETES_SERVICE_PORT"]
    namespace = (account / "namespace").read_text().strip()
    token = (account / "token").read_text().strip()  # it is replaced every hour
    data = {name: base64.b64encode(text.encode()).decode() for name, text in values.items()}
    context = ssl.create_default_context(cafile=str(account / "ca.crt"))
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # many CAs have no key usage
    connection = http.client.HTTPSConnection(host, int(port), timeout=_TIMEOUT_S, context=context)
    try:
        connection.request(
            "PATCH",
            f"/api/v1/namespaces/{namespace}/secrets/{secret}",
            json.dumps({"data": data}),
            {
                "Authorization": f"Bearer {token}",
                "Content-Type": "application/merge-patch+json",
            },
        )
        _read_json(connection.getresponse(), f"PATCH of the Secret {secret}")
    finally:
        connection.close()


def _read_json(response: http.client.HTTPResponse, request_name: str) -> Any:
    content = json.loads(response.read() or b"{}")
    if response.status != http.HTTPStatus.OK:
        raise OSError(f"{request_name} returned {response.status}: {content.get('message', '')}")
    return content


if __name__ == "__main__":
    main()
