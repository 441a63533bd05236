"""Logic of the cluster's CA: join tokens, and the rotation of the root.

Invariants:
- Only the public key is taken from a CSR. The node id, role and cluster id come from the join token
  or the client certificate that accompanies it.
- During a rotation the new root signs, both roots are trusted, and each certificate carries the
  cross-signed new root. A rotation ends when every node has *reported* a certificate of the new
  root; offline nodes must reconnect or be removed.
- Certificates from an external CA are checked for their key, subject and root.
- No key appears in a `repr`, a log line or an error.

Certificates are created in `ca/local_issuer.py` and parsed in `skep/pki/certificates.py`.
"""
