"""Logins with the ID token of an OpenID Connect provider, for people and CI jobs."""
