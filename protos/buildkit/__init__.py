"""The protocol between BuildKit's clients and the daemon: .proto files and their stubs."""
