"""The client's logins for registries."""

from __future__ import annotations

from api.references import DEFAULT_DOMAIN, Reference
from api.types.registry import AuthConfig
from engine.builder.client import BuildClient

# What the client's own configuration has its login under.
_DOCKER_HUB = "registry-1.docker.io"


async def get_registry_auth(client: BuildClient, reference: Reference) -> AuthConfig | None:
    """Return the client's login for a reference's registry."""
    login = await client.credentials(
        _DOCKER_HUB if reference.domain == DEFAULT_DOMAIN else reference.domain
    )
    return None if login is None else login.auth
