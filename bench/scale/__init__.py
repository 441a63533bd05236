"""The control plane at scale: real managers and gRPC sessions, with simulated engines."""
