"""Find the nodes that can write a local image to a repository, and the images that none can."""

from __future__ import annotations

from collections.abc import Iterable

from manager.images.core.inventory import ImageInventory
from manager.images.core.needed import SpecImage, build_grant, list_source_ids, list_spec_images
from manager.images.core.observe import list_reports
from manager.images.core.stranded import is_only_in_other_scopes
from manager.state.core.query import View
from manager.state.objects.image import LocalImage, local_image_id
from manager.state.queries.local_images import is_reachable
from manager.state.queries.scopes import get_image_namespace
from skep.api.labels.table.services import BUILT_FROM
from skep.api.references import DEFAULT_DOMAIN, InvalidReference, parse_normalized
from skep.api.types.deploys.stack_builds import is_built_from
from skep.api.types.nodes import NodeRole


class ImageNeeds:
    """The images that one state needs, compared with the nodes' reports.

    is_settled:  the state has a record of each needed local image. A new one gets it in a moment.
    unpinned:    a problem for each service that names a local image without a digest.
    stranded:    the local images that their services cannot use, as after the rename of a scope.
                 The value says whether the service runs the image; otherwise a rollback needs it.
    """

    def __init__(self, view: View, inventory: ImageInventory) -> None:
        self.is_settled = True
        self.unpinned: list[str] = []
        self.stranded: dict[str, bool] = {}
        self._view = view
        self._inventory = inventory
        self._current_ids: set[str] = set()
        for named in _list_named_images(view):
            self._add(named)

    def list_holder_ids(self, image: LocalImage, platform: str) -> list[str]:
        """Return the nodes that are up and have a platform of an image, managers first."""
        reports = list_reports(self._view, self._inventory, image) or ()
        node_ids = {held.node_id for held in reports if platform in held.image.Platforms}
        nodes = filter(is_reachable, map(self._view.nodes.require, sorted(node_ids)))
        return [node.id for node in sorted(nodes, key=lambda n: n.role is not NodeRole.MANAGER)]

    def is_given_up(self, image: LocalImage) -> bool:
        """Return whether only a rollback needs an image, and no node is left that has it."""
        has_holder = any(node_id in self._view.nodes for node_id in image.holder_ids)
        return not has_holder and image.id not in self._current_ids

    def _add(self, named: SpecImage) -> None:
        view = self._view
        namespace = get_image_namespace(view, named.owner, named.confinement)
        if (grant := build_grant(named.image, named.owner, named.confinement)) is None:
            if named.is_current and self._is_local_name(named.image, namespace):
                self.unpinned.append(
                    f"{named.image} of {named.service}, which has no digest: at the compatibility "
                    f"level 0.4.0, `docker service update --image {named.image} {named.service}` "
                    "pins it"
                )
            return
        id_ = local_image_id(grant.Repository, grant.Digest, namespace)
        if named.is_current:
            self._current_ids.add(id_)
        if id_ not in view.local_images:
            image = LocalImage(
                id=id_, repository=grant.Repository, digest=grant.Digest, namespace=namespace
            )
            self.is_settled &= not list_reports(view, self._inventory, image)
            if self._is_stranded(image, named.service):
                name = f"{image.display_name} of {named.service}"
                self.stranded[name] = self.stranded.get(name, False) or named.is_current

    def _is_stranded(self, image: LocalImage, service_name: str) -> bool:
        """Return whether an image is in no registry, and on no node in its namespace."""
        if self._inventory.list_in_all_namespaces(image.repository, image.digest):
            return is_only_in_other_scopes(self._view, self._inventory, image)
        # Its node may be down or gone. Users cannot push a build to Docker Hub's library.
        service = self._view.services.find(name=service_name)
        return (
            service is not None
            and image.repository.startswith(f"{DEFAULT_DOMAIN}/library/")
            and is_built_from(BUILT_FROM.read(service.spec.Labels), image.digest)
        )

    def _is_local_name(self, name: str, namespace: str) -> bool:
        try:
            reference = parse_normalized(name).with_default_tag()
        except InvalidReference:
            return False
        namespaces = [namespace] if namespace else None
        return self._inventory.resolve(reference.name, reference.tag, namespaces) is not None


def _list_named_images(view: View) -> Iterable[SpecImage]:
    return sorted({named for id_ in list_source_ids(view) for named in list_spec_images(view, id_)})
