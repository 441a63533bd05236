"""The dashboard on the TLS ports of managers. It keeps no sessions, and calls only the API."""
