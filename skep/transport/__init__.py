"""The managers' gRPC server and channels, on the event loop; see DESIGN.md."""
