"""Admission control for a task's container.

The managers have already checked the task, except for its mounts and images, which depend on the
node. A scope is a set of stacks that the access policy isolates from other stacks.
"""

from __future__ import annotations

import dataclasses
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from engine.access.core.fields import list_resolved_mount_requirements
from engine.access.entitlements import (
    list_anonymous_volume_consumers,
    list_required_entitlements,
    list_stored_volume_requirements,
)
from engine.containers.confinement import confine
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.owners import STACK_LABELS
from engine.core.volume import is_plugin
from engine.images.access.views import restrict_to_task
from engine.images.env import ImagesEnv
from engine.runtime.core.mount_record import MountRecord
from skep.api.access.fields.mounts import list_target_requirements
from skep.api.access.fields.references import check_reference
from skep.api.access.scopes import ScopeIndex, build_implied_scope
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.data_root import is_redirectable
from skep.api.errors import NoSuchImage, PermissionDenied
from skep.api.mount_targets import clean_target
from skep.api.references import parse_normalized
from skep.api.types.cluster.assignments import Confinement

_ROLES_UP_TO_DEPLOYER: Final = frozenset({"viewer", "operator", "deployer"})


def create_admission(
    env: ContainersEnv, stack: str, confinement: Confinement
) -> TaskAdmission | Unrestricted:
    """Return a task's admission check; UNRESTRICTED if only administrators can edit its spec."""
    if env.scopes.get_policy() is None and not confinement:
        return UNRESTRICTED
    scopes = env.scopes.get_index() or ScopeIndex(())
    if stack not in scopes.by_stack and confinement is Confinement.STACK:
        scopes = ScopeIndex([build_implied_scope(stack)])
    return TaskAdmission(env, scopes) if confinement or stack in scopes.by_stack else UNRESTRICTED


def select_task_images(env: ContainersEnv, stack: str, confinement: Confinement) -> ImagesEnv:
    """Return the images that a stack's tasks may use on this node. New images are automatic."""
    admission = create_admission(env, stack, confinement)
    images = env.images if admission is UNRESTRICTED else admission.select_images(stack)
    return dataclasses.replace(images, is_automatic=True)


@dataclass(frozen=True, slots=True)
class TaskAdmission:
    """Implements `Admission` for a task whose spec may have been written by a restricted user."""

    env: ContainersEnv
    scopes: ScopeIndex

    def select_images(self, stack: str) -> ImagesEnv:
        """Return the shared images, and the images of the stack's scope."""
        return restrict_to_task(self.env.images, self.scopes, stack)

    def adjust(self, record: ContainerRecord) -> ContainerRecord:
        """Apply the scope's restrictions, and drop labels that refer to another stack."""
        labels = {
            key: value
            for key, value in (record.config.Labels or {}).items()
            if key not in STACK_LABELS or value == record.stack
        }
        record = replace(record, config=replace(record.config, Labels=labels))
        scope = self.scopes.by_stack.get(record.stack)
        return record if scope is None else confine(self.env, record, scope)

    def check(self, record: ContainerRecord) -> None:
        """Check the task's mounts and images. Errors: PermissionDenied."""
        requested = {clean_target(mount.Target): mount for mount in record.host_config.Mounts or ()}
        for mount in record.mounts:
            if mount.anonymous and mount.destination not in requested:
                _check_image_volume(mount)
            if mount.kind == "bind" and (request := requested.get(mount.destination)):
                self._check_redirect(record.stack, clean_target(request.Source or ""), mount)
            self._check_volume(record, mount)
        if privilege := self._find_privileged_field(record):
            images = {mount.source: mount.image_id for mount in record.mounts if mount.image_id}
            for ref, image_id in (images | {record.image_ref: record.image_id}).items():
                if self._is_local_tag(record.stack, ref, image_id):
                    raise PermissionDenied(
                        f"any deployer can move the local tag {ref}, so a task with {privilege} "
                        "cannot use it: push the image to a registry, or name it by its id"
                    )

    def _check_redirect(self, stack: str, requested_source: str, mount: MountRecord) -> None:
        """Check a bind mount whose source was redirected by the `docker-paths` setting.

        The managers have only checked the original source.
        """
        scope = self.scopes.by_stack.get(stack)
        is_redirected = is_redirectable(requested_source) and mount.source != requested_source
        if scope and is_redirected and list_resolved_mount_requirements(mount, scope):
            raise PermissionDenied(
                f"this node redirects {requested_source} to {mount.source}, and the host-paths of "
                f"the scope {scope.Name} do not allow this mount: write {mount.source} in the "
                "service's mount, so that the managers can check it"
            )

    def _check_volume(self, record: ContainerRecord, mount: MountRecord) -> None:
        volume = self.env.volumes.store.find(mount.volume)
        # A tentative volume is a plugin's volume that has never been mounted, or is being created
        # or removed. A task whose mount specifies a plugin may adopt it without further checks,
        # because the managers allow only administrators to specify a plugin.
        if volume is None or (volume.is_tentative and is_plugin(mount.driver)):
            return
        check_reference(self.scopes, record.stack, "volume", volume.name, volume.stack)
        scope = self.scopes.by_stack.get(record.stack)
        requirements = list_stored_volume_requirements(volume, scope)
        if requirements and not volume.is_local and not is_plugin(mount.driver):
            raise PermissionDenied(
                f"the volume {volume.name} belongs to the plugin {volume.driver}: an administrator "
                "must list it in the scope's 'volumes', or name the driver in the service's mount"
            )
        if requirements and volume.is_local and volume.options != mount.volume_options:
            raise PermissionDenied(
                f"the volume {volume.name} has options that need the entitlement 'host-paths': "
                "repeat them in the service's mount, so that the managers can check them"
            )
        if any(
            map(
                self._find_privileged_field,
                list_anonymous_volume_consumers(self.env, volume, record),
            )
        ):
            raise PermissionDenied(
                f"the anonymous volume {volume.name} belongs to a container with entitlements: "
                "use a named volume to share files with it"
            )

    def _find_privileged_field(self, record: ContainerRecord) -> str:
        """Return the first field that needs privileges beyond the scope's deployer role, or ""."""
        scope = self.scopes.by_stack.get(record.stack)
        own_scopes = {"", scope.Name if scope else ""}
        for required in list_required_entitlements(self.env, record, scope):
            grant = required.socket
            if not (grant and grant.Role in _ROLES_UP_TO_DEPLOYER and grant.Scope in own_scopes):
                return required.field
        return ""

    def _is_local_tag(self, stack: str, ref: str, image_id: str) -> bool:
        """Return whether `ref` was tagged within the scope rather than pulled from a registry."""
        with suppress(NoSuchImage):
            if self.env.images.store.resolve(ref).id == image_id:
                return False
        reference = parse_normalized(ref)
        names = self.select_images(stack).store.references(image_id)
        return not (reference.digest or any(n.startswith(f"{reference.name}@") for n in names))


def _check_image_volume(mount: MountRecord) -> None:
    for requirement in list_target_requirements(mount.destination, "the image's volume"):
        raise PermissionDenied(
            f"{requirement.field} needs the entitlement '{requirement.entitlement}': "
            "repeat it in the service's mounts, so that the managers can check it"
        )
