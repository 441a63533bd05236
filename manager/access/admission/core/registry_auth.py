"""Keep a service's stored credentials with their registry."""

from __future__ import annotations

from manager.state.objects.service import Service
from manager.state.queries.image_registry import get_registry
from skep.api.errors import PermissionDenied
from skep.registry.core.auth import MalformedAuth, auth_from_header


def check_registry_auth(old: Service, new: Service) -> None:
    """Refuse to send stored credentials to another registry than their own.

    Errors:  PermissionDenied.
    """
    stored = ((old.registry_auth, old.spec), (old.previous_registry_auth, old.previous_spec))
    registries = {
        get_registry(spec.TaskTemplate)
        for auth, spec in stored
        if spec and auth == new.registry_auth
    }
    registry = get_registry(new.spec.TaskTemplate)
    if not registries or registry in registries:
        return
    if _has_credentials(new.registry_auth):
        raise PermissionDenied(
            f"the stored credentials of service {new.spec.Name} are not for the registry "
            f"{registry}: replace them with `docker service update --with-registry-auth`"
        )


def _has_credentials(header: str) -> bool:
    """Return whether a header has a secret. Docker's client sends one also without a login."""
    try:
        auth = auth_from_header(header)
    except MalformedAuth:
        return False
    return bool(auth and (auth.password or auth.auth or auth.identitytoken or auth.registrytoken))
