"""gRPC over an existing connection, built on `h2`, for BuildKit clients and CSI plugins.

grpcio is not used: it cannot adopt an existing connection, and it spends about 0.1 ms of CPU per
message, while a large build context has hundreds of thousands of messages.
See docs/decisions/0020-http2-for-builds.md.
"""
