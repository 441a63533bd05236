"""The entitlements that fields need, and the references that a scope allows."""
