"""Logins at real OpenID Connect providers, without a cluster."""
