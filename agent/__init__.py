"""The node's daemon: engine, API and swarm agent in one process."""

from skep.process.unused_libraries import block_unused_libraries

block_unused_libraries()  # here, because it must precede every import of structlog and FastAPI
