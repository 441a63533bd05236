"""Authorize a restricted user's volume requests."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from engine.access.core.fields import VOLUME_RULES
from engine.access.names import choose_new_owner, is_visible
from engine.volumes.env import VolumesEnv
from skep.api.access.fields.mounts import list_volume_requirements
from skep.api.access.fields.references import check_name_unlisted
from skep.api.access.fields.rules import apply_rules
from skep.api.access.operation import Action
from skep.api.access.rights import MissingRight, Rights
from skep.api.types.volumes import Volume, VolumeCreateRequest


@dataclass(frozen=True, slots=True)
class VolumeGuard:
    """Authorizes one user's volume requests. Each method raises PermissionDenied to deny one."""

    env: VolumesEnv
    rights: Rights

    def choose_owner(self, request: VolumeCreateRequest) -> str:
        """Check a new volume, and return its stack."""
        rights = self.rights
        stack = choose_new_owner(rights, "volume", request.Name, request.Labels or {})
        if self.env.store.find(request.Name) is None:
            check_name_unlisted(rights.scopes, "volume", request.Name)
        requirements = list_volume_requirements(
            request.Driver, request.DriverOpts or {}, rights.get_scope(stack), "DriverOpts"
        )
        rights.require_entitlements(stack, [*requirements, *apply_rules(request, VOLUME_RULES)])
        return stack

    def require_visible(self, volume: Volume, verb: Action) -> Volume:
        """Return the volume if the user may read it; otherwise raise MissingRight."""
        if not self.select([volume], verb):
            raise MissingRight(self.rights.user, verb, "volume", f"on {volume.Name}")
        return volume

    def select(self, volumes: Iterable[Volume], verb: Action) -> list[Volume]:
        """Return the volumes that the user may read."""
        selected = []
        for volume in volumes:
            record = self.env.store.find(volume.Name)
            if record and is_visible(self.rights, verb, "volume", record.name, record.stack):
                selected.append(volume)
        return selected
