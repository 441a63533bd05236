"""The entitlements that builds need."""
