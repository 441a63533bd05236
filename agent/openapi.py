"""Print the OpenAPI document of the daemon's and the manager's routes.

The daemon runs this in a child process, so that it does not have to import FastAPI or the manager.
"""

from __future__ import annotations

import sys

import msgspec

from agent import swarm_wiring
from engine import wiring as engine_wiring
from manager import app as manager_app
from skep.api.http.openapi_document import build_document

if __name__ == "__main__":
    routers = (*engine_wiring.ROUTERS, *swarm_wiring.ROUTERS)
    routes = [route for router in routers for route in router.routes]
    document = build_document(routes, forwarded=manager_app.list_routes())
    sys.stdout.buffer.write(msgspec.json.encode(document))
