"""OpenID Connect providers for tests, and a browser that logs in to them."""
