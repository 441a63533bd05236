"""List the warnings about the image of a spec that a user is about to store."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from manager.images.core.warnings import is_local_image, iter_image_warnings
from manager.images.tracker import ImageTracker
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.scopes import get_image_namespace
from manager.trust.admission import ImageChange, TrustEnv, has_new_image
from skep.api.access.image_namespaces import CLUSTER_NAMESPACE
from skep.api.access.unrestricted import UNRESTRICTED


def list_image_warnings(
    get_tracker: Callable[[], ImageTracker | None], env: TrustEnv, change: ImageChange
) -> list[str]:
    """Implement `TrustEnv.list_image_warnings`."""
    tracker, old = get_tracker(), change.service
    is_scaling = old is not None and old.spec.Mode != change.spec.Mode and not has_new_image(change)
    if tracker is None or is_scaling or (subject := _find_subject(env, change)) is None:
        return []
    view, is_new = env.store.view().unfiltered, has_new_image(change)
    return [*iter_image_warnings(view, tracker.inventory, *subject, is_new=is_new)]


def has_local_image(
    get_tracker: Callable[[], ImageTracker | None], env: TrustEnv, change: ImageChange
) -> bool:
    """Implement `TrustEnv.has_local_image`."""
    if (tracker := get_tracker()) is None or (subject := _find_subject(env, change)) is None:
        return False
    return is_local_image(env.store.view().unfiltered, tracker.inventory, *subject)


def _find_subject(env: TrustEnv, change: ImageChange) -> tuple[Service, str] | None:
    """Return the changed service, and the namespace of the only images that its user may know."""
    old = change.service
    service = replace(old or Service(id=""), spec=change.spec)
    owner = get_owner(service)
    namespace = get_image_namespace(env.store.view().unfiltered, owner, service.confinement)
    if env.rights is not UNRESTRICTED:
        if not env.rights.allows("create" if old is None else "update", "service", owner):
            return None
        # The request may not be admitted yet, so an unconfined service does not mean full rights.
        if not namespace and not env.rights.allows("list", "image", ""):
            return None
        namespace = namespace or CLUSTER_NAMESPACE
    return service, namespace
