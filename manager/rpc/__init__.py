"""gRPC services for peers and agents: each method decodes, calls one operation and encodes."""
