"""Log driver plugins. `engine.containers.log_delivery` treats a plugin like a log server.

driver.py   the calls of the `LogDriver` protocol
fifo.py     the FIFO from which a plugin reads a container's lines
core/       the protocol's messages
"""
