"""gRPC as a client on a connection that is there already: HTTP/2 with prior knowledge.

grpcio opens its connections itself, and a call costs it about 0.1 ms of CPU for each message: the
files of a large build context are hundreds of thousands. Here a message costs a few microseconds.
"""
