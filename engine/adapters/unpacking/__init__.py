"""Unpack untrusted tars: the parser, its sources, the layer applier and the worker process."""
