"""Admission control for a restricted user's new container.

Each container belongs to a stack; a scope is a set of stacks that the access policy isolates. The
checks run on the final record, after the image's configuration and the daemon's defaults are
merged in and all references are resolved.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from engine.access.core.fields import list_binding_requirements
from engine.access.entitlements import (
    list_anonymous_volume_consumers,
    list_attachment_requirements,
    list_joined_ids,
    list_required_entitlements,
)
from engine.access.names import is_foreign_label, reject_foreign_labels
from engine.access.references import check_held_references
from engine.containers.confinement import check_endpoint, confine, drop_compose_alias
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.security.core.labels import PRIVATE, get_relabel_mode
from engine.core.links import parse_links
from engine.images.access.views import restrict_to_container
from engine.images.env import ImagesEnv
from engine.networks.record import NetworkRecord
from engine.runtime.core.mount_points import list_volumes_from_names
from engine.runtime.core.mount_record import MountRecord
from skep.api.access.fields.references import ListedKind, check_name_unlisted, check_reference
from skep.api.access.ownership import check_name
from skep.api.access.rights import AdminRequired, Requirement, Rights
from skep.api.errors import AmbiguousPrefix, NoSuchNetwork, PermissionDenied
from skep.api.types.auth.access import Entitlement
from skep.api.types.networks import EndpointSettings


@dataclass(frozen=True, slots=True)
class UserAdmission:
    """The `Admission` of a restricted user's container."""

    env: ContainersEnv
    rights: Rights

    def select_images(self, stack: str) -> ImagesEnv:
        """Return the images that the container may use: shared, scope-owned and user-owned."""
        return restrict_to_container(self.env.images, self.rights, stack)

    def adjust(self, record: ContainerRecord) -> ContainerRecord:
        """Confine the container, and drop unsafe settings inherited from its image or a task."""
        labels = {
            key: value
            for key, value in (record.config.Labels or {}).items()
            if not is_foreign_label(key, value, record.stack)
        }
        scope = self.rights.get_scope(record.stack)
        record = replace(
            record,
            config=replace(record.config, Labels=labels),
            mounts=[mount for mount in record.mounts if not mount.hidden],
            is_confined=scope is not None,
        )
        if scope is None:
            return record
        endpoints = {
            ref: drop_compose_alias(self.env, record, scope, ref, settings)
            for ref, settings in record.requested_endpoints.items()
        }
        record = replace(record, endpoints=endpoints, requested_endpoints=endpoints)
        return confine(self.env, record, scope)

    def check(self, record: ContainerRecord) -> None:
        """Check the container's references and entitlements. Errors: PermissionDenied."""
        rights, stack, host_config = self.rights, record.stack, record.host_config
        scope = rights.get_scope(stack)
        for ref in (*list_joined_ids(record), *list_volumes_from_names(host_config)):
            self._check_container(stack, self.env.store.resolve(ref))
        # Reject links: each start would copy the environment of whichever container has that name.
        if parse_links(host_config):
            raise AdminRequired(rights.user, "HostConfig.Links on the default bridge")
        for mount in record.mounts:
            if mount.kind == "volume":
                self._check_volume(record, mount)
            if record.mount_label and self._is_unsafe_relabel(record, mount):
                field = f"relabelling the mount {mount.destination}"
                rights.require_entitlements(stack, [Requirement(field, Entitlement.HOST_PATHS)])
        self.check_networks(record)
        rights.require_entitlements(stack, list_required_entitlements(self.env, record, scope))
        rights.require_entitlements(stack, list_binding_requirements(host_config, scope))

    def check_networks(self, record: ContainerRecord) -> None:
        """Check all endpoints of a container or a build step."""
        for ref, settings in record.requested_endpoints.items():
            self.check_network(record, _find_network(self.env, ref), settings)

    def check_network(
        self, record: ContainerRecord, network: NetworkRecord | None, settings: EndpointSettings
    ) -> None:
        """Check an endpoint. An unresolved network (None) is checked when the container starts."""
        rights, stack = self.rights, record.stack
        if network is None:
            rights.require("use", "network", stack)
        elif network.name != "none":
            check_endpoint(rights.scopes, record, network, settings)
            self._require_use("network", stack, network.name, network.stack)
        requirements = list_attachment_requirements(network, settings, rights.get_scope(stack))
        rights.require_entitlements(stack, requirements)

    def _check_container(self, stack: str, other: ContainerRecord) -> None:
        rights = self.rights
        rights.require("exec", "container", other.stack, other.name)
        scope, other_scope = rights.get_scope(stack), rights.get_scope(other.stack)
        if scope is not None and other_scope is not scope:
            raise PermissionDenied(
                f"the stack {stack} lacks the right 'use container' on {other.name}, which is "
                "outside its scope"
            )
        rights.require_entitlements(
            other.stack, list_required_entitlements(self.env, other, other_scope)
        )
        check_held_references(self.env, rights.scopes, other)

    def _check_volume(self, record: ContainerRecord, mount: MountRecord) -> None:
        rights, stack = self.rights, record.stack
        if volume := self.env.volumes.store.find(mount.volume):
            check_reference(rights.scopes, stack, "volume", volume.name, volume.stack)
            self._require_use("volume", stack, volume.name, volume.stack)
            for other in list_anonymous_volume_consumers(self.env, volume, record):
                other_requirements = list_required_entitlements(
                    self.env, other, rights.get_scope(other.stack)
                )
                rights.require_entitlements(other.stack, other_requirements)
            return
        rights.require("create", "volume", stack)
        check_name(rights, "volume", mount.volume, stack)
        check_name_unlisted(rights.scopes, "volume", mount.volume)
        reject_foreign_labels(rights, mount.volume_labels or {}, stack)

    def _is_unsafe_relabel(self, record: ContainerRecord, mount: MountRecord) -> bool:
        """Return whether `:z` or `:Z` could lock the host or another stack out of its files."""
        mode = get_relabel_mode(mount, record.host_config)
        if volume := self.env.volumes.store.find(mount.volume):
            return mode == PRIVATE and volume.stack != record.stack
        return mount.kind == "bind" and bool(mode)

    def _require_use(self, kind: ListedKind, stack: str, name: str, owner: str) -> None:
        has_scope = self.rights.get_scope(stack) is not None
        self.rights.require("use", kind, stack if has_scope else owner, name)


def _find_network(env: ContainersEnv, ref: str) -> NetworkRecord | None:
    try:
        return env.networks.store.get(ref)
    except (NoSuchNetwork, AmbiguousPrefix):
        return None
