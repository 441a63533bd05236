"""Client-side login support: key generation, and Docker contexts that store the certificate."""
