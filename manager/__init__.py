"""The manager: the replicated cluster state, and the control loops that act on it."""

from process.unused_libraries import block_unused_libraries

block_unused_libraries()  # here, because it must precede every import of structlog and FastAPI
