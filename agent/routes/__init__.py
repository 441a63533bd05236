"""The node's routes that span several features: its health, audit log, level and OpenAPI."""
