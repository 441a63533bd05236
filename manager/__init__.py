"""The manager: the replicated cluster state, and the control loops that act on it."""

from skep.process.unused_libraries import block_unused_libraries, defer_package_init

block_unused_libraries()  # here, because it must precede every import of structlog and FastAPI
defer_package_init("prometheus_client", {})  # it loads an HTTP server and a client
defer_package_init(  # it loads the class `FastAPI` with its middlewares, which `Api` replaces
    "fastapi",
    {
        "APIRouter": "fastapi.routing",
        "Depends": "fastapi.param_functions",
        "Request": "fastapi.requests",
        "Response": "fastapi.responses",
    },
)
