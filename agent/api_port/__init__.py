"""The API's TLS port that the cluster manages, on one node.

    port.py      opens and closes the port as the leader orders, and renews its certificate
    listener.py  the sockets and their TLS settings
    saved.py     the order, the key and the certificate on disk
    routes.py    the CA, for clients that know only its fingerprint

Invariants (decision 0097):
- The port trusts only the users' CA, and a client without a login may call only public operations.
- The key never leaves the node. On a manager with autolock, it stays in memory.
- The port belongs to the daemon, not to the session, so it needs no manager.
"""
