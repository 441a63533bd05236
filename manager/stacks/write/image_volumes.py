"""Replace the mounts of a volume with `skep.from-image` by mounts of that service's image.

Each task then has the files of its own release, on any node, and no volume is written or deleted.
"""

from __future__ import annotations

import posixpath

from msgspec.structs import replace

from manager.stacks.core.changeset import Changeset
from manager.stacks.write.services import inherit_stored_fields
from manager.state.queries.mounts import get_subpath, list_mounts
from manager.trust.core.checks import get_image
from manager.upgrades.core.features import Feature, get_schema
from skep.api.databases import is_database
from skep.api.labels.table.services import VOLUME_FROM_IMAGE
from skep.api.types.containers import ImageOptions, Mount
from skep.api.types.deploys.stacks import StackSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement


def mount_image_volumes(changeset: Changeset, stack: StackSpec) -> StackSpec:
    """Return a stack with its labelled volumes replaced. Errors go to the changeset."""
    owners = {
        mount.Source: name
        for spec in stack.Services
        for mount in list_mounts(spec.TaskTemplate)
        if mount.Source and mount.VolumeOptions
        if (name := VOLUME_FROM_IMAGE.read(mount.VolumeOptions.Labels or {}))
    }
    for volume, name in owners.items():
        with changeset.attempt("volume", volume):
            owner, path = _find_origin(changeset, stack, volume, name)
            services = [_replace_mounts(spec, volume, owner, path) for spec in stack.Services]
            stack = replace(stack, Services=services)
    return stack


def _find_origin(
    changeset: Changeset, stack: StackSpec, volume: str, name: str
) -> tuple[ServiceSpec, str]:
    """Return the named service, pinned, and the path of the files. Errors: SkepError."""
    label = VOLUME_FROM_IMAGE
    changeset.rules.require(
        Feature(name=label.topic.name, schema=get_schema(label), label=label.name)
    )
    owner = next((spec for spec in stack.Services if spec.Name == f"{stack.Name}_{name}"), None)
    if owner is None:
        raise label.error(f"this deploy has no service {name}")
    mounts = [mount for mount in list_mounts(owner.TaskTemplate) if _is_mount_of(mount, volume)]
    if len(mounts) != 1 or get_subpath(mounts[0]):
        raise label.error(f"{name} must mount the whole volume once, at the path of the files")
    if stored := changeset.tx.services.find(name=owner.Name):
        owner = inherit_stored_fields(stored.spec, owner)
    if is_database(get_image(owner), mounts[0].Target, owner.Labels):
        raise label.error(f"{name} keeps a database there: remove the label")
    if "@" not in get_image(owner):
        raise label.error(f"the image of {name} has no digest: let the deploy resolve or build it")
    return owner, mounts[0].Target


def _replace_mounts(spec: ServiceSpec, volume: str, owner: ServiceSpec, path: str) -> ServiceSpec:
    template, container = spec.TaskTemplate, spec.TaskTemplate.ContainerSpec
    if container is None or not any(_is_mount_of(mount, volume) for mount in container.Mounts):
        return spec

    def convert(mount: Mount) -> Mount:
        subpath = posixpath.normpath(f"{path}/{get_subpath(mount)}").lstrip("/")
        return Mount(
            Type="image",
            Source=get_image(owner),
            Target=mount.Target,
            ReadOnly=True,
            ImageOptions=ImageOptions(Subpath=subpath),
        )

    mounts = [convert(m) if _is_mount_of(m, volume) else m for m in container.Mounts]
    template = replace(template, ContainerSpec=replace(container, Mounts=mounts))
    # A node fetches an image only for its own platform.
    if available := (owner.TaskTemplate.Placement or Placement()).Platforms:
        placement = template.Placement or Placement()
        platforms = [p for p in placement.Platforms or available if p in available]
        if not platforms:
            raise VOLUME_FROM_IMAGE.error(f"{spec.Name} and {owner.Name} have no common platform")
        template = replace(template, Placement=replace(placement, Platforms=platforms))
    return replace(spec, TaskTemplate=template)


def _is_mount_of(mount: Mount, volume: str) -> bool:
    return mount.Type == "volume" and mount.Source == volume
