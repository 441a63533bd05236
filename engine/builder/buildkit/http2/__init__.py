"""gRPC client and server on an existing connection, over HTTP/2 with prior knowledge.

grpcio opens its own connections, and spends about 0.1 ms of CPU on each message, of which a large
build context has hundreds of thousands. See docs/decisions/0020-http2-for-builds.md.
"""
