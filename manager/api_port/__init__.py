"""The API's TLS port that the cluster manages: its two CAs, and the state of each node's port.

    core/names.py   the names that a certificate gets     authorities.py  the CAs; signing
    core/status.py  the nodes' states                     ports.py        the leader's component

The dispatcher sends each node its order, which `state/queries/api_port.py` derives from the labels.

Invariants (decision 0097):
- Only managers get certificates from the managers' CA, whatever names a worker reports.
- Neither CA signs anything but server certificates, and no port trusts them for clients.
"""
