"""Print the OpenAPI document of the daemon's and the manager's routes.

The daemon runs this in a child process, so that it does not have to import FastAPI or the manager.
"""

from __future__ import annotations

import sys

import msgspec

from agent import swarm_wiring
from engine import wiring as engine_wiring
from manager.app import build_openapi
from skep.api.http.openapi_document import build_document

if __name__ == "__main__":
    routers = (*engine_wiring.ROUTERS, *swarm_wiring.ROUTERS)
    document = build_document([route for router in routers for route in router.routes])
    manager_document = build_openapi()
    for path, methods in manager_document["paths"].items():
        document["paths"][path] = methods | document["paths"].get(path, {})
    document["components"]["schemas"] |= manager_document["components"]["schemas"]
    sys.stdout.buffer.write(msgspec.json.encode(document))
