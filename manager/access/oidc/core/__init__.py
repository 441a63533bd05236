"""OIDC login logic, without I/O."""
