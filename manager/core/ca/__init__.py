"""Logic of the cluster's CA: join tokens, root rotation, and the rate limit on unlock attempts.

Invariants:
- A certificate request provides only the key. Node, role and cluster come from the token or
  certificate that it is sent with.
- During a rotation the new root signs, both roots are trusted, and each certificate carries the
  cross-signed new root. A rotation ends when every node has *reported* a certificate of the new
  root; absent nodes must return or be removed.
- Certificates from an external CA are checked for their key, subject and root.
- No key appears in a `repr`, a log line or an error.

To change the content of certificates: `adapters/issuer.py`, and `pki/certificates.py`,
which reads them.
"""
