"""The top-level packages of Skep's source, for tests that scan all of it."""

PACKAGES = (
    "agent",
    "api",
    "client",
    "engine",
    "manager",
    "pki",
    "process",
    "protos",
    "registry",
    "signatures",
    "transport",
    "vault",
)
