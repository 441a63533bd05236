"""The dashboard served on manager TLS ports. It stores no sessions and uses only the API."""
