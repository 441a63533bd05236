"""Look up the client's registry credentials."""

from __future__ import annotations

from engine.builder.client import BuildClient
from skep.api.references import DEFAULT_DOMAIN, Reference
from skep.api.types.registry import AuthConfig

# The host under which clients store their Docker Hub credentials.
_DOCKER_HUB_HOST = "registry-1.docker.io"


async def get_registry_auth(client: BuildClient, reference: Reference) -> AuthConfig | None:
    """Return the client's credentials for a reference's registry."""
    credentials = await client.credentials(
        _DOCKER_HUB_HOST if reference.domain == DEFAULT_DOMAIN else reference.domain
    )
    return None if credentials is None else credentials.auth
