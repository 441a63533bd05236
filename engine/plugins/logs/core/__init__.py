"""The messages of the `LogDriver` protocol, without I/O."""
