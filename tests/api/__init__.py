"""The HTTP server and routes, in process, over real sockets."""
