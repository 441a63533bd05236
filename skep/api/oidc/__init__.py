"""OpenID Connect, as clients and managers share it: discovery, requests and the code flow."""
