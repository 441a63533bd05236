"""A fake Kubernetes API server, with just enough for helm's `lookup` while it renders a chart."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

_KINDS = {
    "v1": {
        "Secret": "secrets",
        "ConfigMap": "configmaps",
        "Service": "services",
        "ServiceAccount": "serviceaccounts",
        "Pod": "pods",
    },
    "apps/v1": {"StatefulSet": "statefulsets", "DaemonSet": "daemonsets"},
    "batch/v1": {"Job": "jobs"},
    "networking.k8s.io/v1": {"NetworkPolicy": "networkpolicies"},
    "policy/v1": {"PodDisruptionBudget": "poddisruptionbudgets"},
    "rbac.authorization.k8s.io/v1": {"Role": "roles", "RoleBinding": "rolebindings"},
}


def _discovery() -> dict[str, object]:
    """Return the responses of the API discovery endpoints, by path."""
    versions = [
        {"groupVersion": group_version, "version": "v1"}
        for group_version in _KINDS
        if "/" in group_version
    ]
    groups = [
        {
            "name": version["groupVersion"].split("/")[0],
            "versions": [version],
            "preferredVersion": version,
        }
        for version in versions
    ]
    lists = {
        f"/{'apis' if '/' in version else 'api'}/{version}": {
            "kind": "APIResourceList",
            "groupVersion": version,
            "resources": [
                {"name": name, "namespaced": True, "kind": kind, "verbs": ["get", "list"]}
                for kind, name in kinds.items()
            ],
        }
        for version, kinds in _KINDS.items()
    }
    return {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups},
        **lists,
    }


@contextmanager
def fake_api_server(
    name: str, namespace: str, replicas: int, secrets: Sequence[dict[str, Any]] = ()
) -> Iterator[str]:
    """Run a server that has only one StatefulSet and these Secrets; yield its URL."""
    path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}"
    stateful_set = {
        "kind": "StatefulSet",
        "apiVersion": "apps/v1",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"replicas": replicas},
    }
    responses = {**_discovery(), path: stateful_set}
    for secret in secrets:
        responses[f"/api/v1/namespaces/{namespace}/secrets/{secret['metadata']['name']}"] = secret
    missing = {"kind": "Status", "apiVersion": "v1", "reason": "NotFound", "code": 404}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            response = responses.get(self.path.partition("?")[0])
            self.send_response(404 if response is None else 200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(response or missing).encode())

        def log_message(self, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
            thread.join()
