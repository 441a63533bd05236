"""List the warnings about the image of a spec that a user is about to store."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from manager.images.core.warnings import iter_image_warnings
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
    """Implement `TrustEnv.list_image_warnings`. A user learns only of the service's own scope."""
    tracker, view, old = get_tracker(), env.store.view().unfiltered, change.service
    is_scaling = old is not None and old.spec.Mode != change.spec.Mode and not has_new_image(change)
    if tracker is None or is_scaling:
        return []
    service = replace(old or Service(id=""), spec=change.spec)
    owner = get_owner(service)
    namespace = get_image_namespace(view, owner, service.confinement)
    if env.rights is not UNRESTRICTED:
        if not env.rights.allows("create" if old is None else "update", "service", owner):
            return []
        # The request may not be admitted yet, so an unconfined service does not mean full rights.
        if not namespace and not env.rights.allows("list", "image", ""):
            return []
        namespace = namespace or CLUSTER_NAMESPACE
    is_new = has_new_image(change)
    return [*iter_image_warnings(view, tracker.inventory, service, namespace, is_new=is_new)]
