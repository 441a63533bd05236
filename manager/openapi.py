"""Print the OpenAPI document of the manager's routes, which the daemon merges with its own."""

from __future__ import annotations

import sys

import msgspec

from manager.wiring import LAZY_ROUTES, ROUTES
from skep.api.http.openapi_document import build_document

if __name__ == "__main__":
    modules = (*ROUTES, *LAZY_ROUTES)
    document = build_document([route for module in modules for route in module.router.routes])
    sys.stdout.buffer.write(msgspec.json.encode(document))
