"""Logic of the cluster's CA: join tokens, and the rotation of the root.

Invariants:
- Only the public key is taken from a CSR. The node id, role and cluster id come from the join token
  or the client certificate that accompanies it.
- During a rotation, both roots are trusted, and the new root issues all certificates, with its
  cross-signed certificate in their chain. A rotation ends when every node has *reported* a
  certificate issued by the new root; offline nodes must reconnect or be removed.
- A certificate from an external CA must have the expected public key, subject and issuer.
- No key appears in a `repr`, a log line or an error.

Certificates are created in `ca/local_issuer.py` and parsed in `skep/pki/certificates.py`.
"""
