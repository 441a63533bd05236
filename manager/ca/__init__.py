"""The cluster's CA: admit nodes, renew certificates, rotate the root, expire join tokens.

`issuer.py` is the interface for signing, which `local_issuer.py` and `external_issuer.py`
implement. A follower passes requests to the leader through `leader_client.py`.
"""
