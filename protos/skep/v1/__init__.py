"""Version 1 of the protocol: .proto files and their generated stubs."""
