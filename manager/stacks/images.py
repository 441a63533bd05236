"""Verify a stack's images and pin them to digests before the deploy's transaction starts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from manager.stacks.core.changeset import Changeset
from manager.stacks.write.services import inherit_stored_fields
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.stack import SavedService, StackSnapshot
from manager.state.queries.image_registry import get_registry
from manager.trust.admission import ImageAdmission, ImageChange, TrustEnv, check_changes
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.types.deploys.stacks import StackDeployRequest
from skep.api.types.services import ServiceSpec


class StackImages(Struct, frozen=True):
    """The trust policy's decisions, keyed by service name."""

    admissions: Mapping[str, ImageAdmission]

    def check_image_unchanged(self, tx: Transaction) -> None:
        """Check that images that skipped verification are unchanged. Errors: ImageChanged."""
        for name, admission in self.admissions.items():
            admission.check_image_unchanged(tx.services.find(name=name))

    def pin_request(self, request: StackDeployRequest) -> StackDeployRequest:
        """Return the request with its images pinned to the verified digests."""
        services = [self._pin(spec) for spec in request.Spec.Services]
        return replace(request, Spec=replace(request.Spec, Services=services))

    def pin_snapshot(self, snapshot: StackSnapshot) -> StackSnapshot:
        """Return the snapshot with its images pinned to the verified digests."""
        services = {n: replace(s, spec=self._pin(s.spec)) for n, s in snapshot.services.items()}
        return replace(snapshot, services=services)

    def record(self, changeset: Changeset) -> None:
        """Add errors and warnings to the changeset, and store each result on its service."""
        for name, admission in self.admissions.items():
            service = changeset.tx.services.find(name=name)
            if admission.is_refused:
                changeset.refuse("service", name, admission.violation)
            elif service is not None and changeset.owns(service.spec.Labels):
                changeset.warn("service", name, admission.record(changeset.tx, service.id))

    def _pin(self, spec: ServiceSpec) -> ServiceSpec:
        admission = self.admissions.get(spec.Name)
        return spec if admission is None else admission.pin(spec)


async def check_request_images(env: TrustEnv, request: StackDeployRequest) -> StackImages:
    """Check the images that a deploy would change. An already pinned tag keeps its digest."""
    changes = [
        _to_change(env, SavedService(spec, request.RegistryAuth.get(spec.Name, "")))
        for spec in request.Spec.Services
    ]
    return await _check_images(
        env,
        [
            replace(c, spec=inherit_stored_fields(c.service.spec, c.spec)) if c.service else c
            for c in changes
        ],
    )


async def check_snapshot_images(env: TrustEnv, snapshot: StackSnapshot) -> StackImages:
    """Check the images that a rollback would change."""
    return await _check_images(
        env, [_to_change(env, saved) for saved in snapshot.services.values()]
    )


def _to_change(env: TrustEnv, saved: SavedService) -> ImageChange:
    service = env.store.view().services.find(name=saved.spec.Name)
    # Check permissions here before using the stored service, because the image of an invalid spec
    # is verified even though that spec never reaches the usual admission check.
    if service is None or (
        env.rights is not UNRESTRICTED
        and not env.rights.allows("update", "service", get_owner(service))
    ):
        return ImageChange(saved.spec, saved.registry_auth)
    is_new_registry = get_registry(saved.spec.TaskTemplate) != get_registry(
        service.spec.TaskTemplate
    )
    stored_auth = (
        "" if is_new_registry and env.rights is not UNRESTRICTED else service.registry_auth
    )
    return ImageChange(saved.spec, saved.registry_auth or stored_auth, service)


async def _check_images(env: TrustEnv, changes: Sequence[ImageChange]) -> StackImages:
    names = (change.spec.Name for change in changes)
    return StackImages(dict(zip(names, await check_changes(env, changes), strict=True)))
