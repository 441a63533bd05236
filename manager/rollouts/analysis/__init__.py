"""Canary analysis: decides from checks, connections and requests whether a new version is good."""
