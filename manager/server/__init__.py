"""The HTTP and gRPC servers: listeners, TLS, authentication, and forwarding to the leader."""
