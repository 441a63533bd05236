"""The routers and documented operations of the API."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from agent import swarm_wiring
from engine import wiring as engine_wiring
from manager import app as manager_app
from manager.standalone.api import DockerApiApp
from skep.api.access.control import ALLOW_ALL
from skep.api.access.operation import Server
from skep.api.access.table import OPERATIONS, SKEP_OPERATIONS
from skep.api.http.app import Api

# The metrics port's /traefik is no FastAPI route. It repeats /cluster/traefik.
DOCUMENTED = [row for row in SKEP_OPERATIONS if row.server is not Server.METRICS_PORT]
PAGED_LISTS = {"TaskList", "NodeList", "ServiceList", "SecretList", "ConfigList", "NetworkList"}
DOCUMENTED += [row for row in OPERATIONS if row.name in PAGED_LISTS]
ROUTERS: dict[str, Sequence[Any]] = {
    "daemon": (*engine_wiring.ROUTERS, *swarm_wiring.ROUTERS),
    "manager": manager_app.ROUTERS,
    "standalone": [DockerApiApp(Api(ALLOW_ALL), lambda: False, ALLOW_ALL)._create_router()],
}


def index_operations(document: Any) -> dict[str, Any]:
    return {
        shape(f"{method.upper()} {path}"): operation
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
    }


def shape(path: str) -> str:
    """Return a path with its parameters' names left out."""
    return re.sub(r"\{[^}]*\}", "{}", path)
