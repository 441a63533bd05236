"""BuildKit's gRPC services and client sessions, as `docker build` and buildx use them."""
