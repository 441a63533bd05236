"""HTTP/2 and gRPC's framing, without I/O."""
