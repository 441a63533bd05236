"""Users, their rights and their logins, the API's TLS port, and the audit log."""
