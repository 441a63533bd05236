"""The gRPC protocols between processes, and converters for their messages."""
