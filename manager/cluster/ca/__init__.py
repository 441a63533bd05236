"""The verbs of the certificate authority: admit nodes, renew certificates, change the root."""
