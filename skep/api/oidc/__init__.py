"""OpenID Connect code shared by clients and managers: discovery, requests and the code flow."""
