"""The expiry of secrets and configs: from a label, or from the certificates in their data.

Expiry only causes warnings. It is computed on demand and never stored, so it also covers versions
that earlier releases created.
"""
