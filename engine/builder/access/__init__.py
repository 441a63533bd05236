"""Limit builds to the scopes of their user: entitlements, and a build cache for each scope."""
