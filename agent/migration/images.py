"""Transfer images by piping `docker save` on Docker into `docker load` on Skep."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress

from agent.core.migration.inventory import Json
from agent.core.migration.plan import ImageTransfer
from agent.migration.daemon import DaemonClient, DaemonError, with_query
from agent.migration.env import MigrationEnv


def group_by_base_layer(
    docker_api: DaemonClient, images: Sequence[ImageTransfer]
) -> list[list[ImageTransfer]]:
    """Group tagged images by base layer, so that shared layers are transferred only once."""
    groups: dict[str, list[ImageTransfer]] = {}
    for image in images:
        layers = []
        if image.tags:
            with suppress(DaemonError):  # The transfer fails later, and reports the error.
                layers = docker_api.get(f"/images/{image.image_id}/json")["RootFS"].get("Layers")
        groups.setdefault(layers[0] if layers else image.image_id, []).append(image)
    return list(groups.values())


def copy_images(env: MigrationEnv, images: Sequence[ImageTransfer]) -> None:
    """Transfer images in one archive; record their new ids. Errors: DaemonError, Unavailable."""
    refs = [ref for image in images for ref in image.tags or [image.image_id]]
    archive = _report_progress(
        env, f"image {refs[0]}", env.docker_api.stream(with_query("/images/get", names=refs))
    )
    response = env.skep_api.upload("POST", "/images/load?quiet=1", archive)
    loaded_ref = ""
    for message in map(json.loads, filter(None, response.splitlines())):
        if error := message.get("error"):
            raise DaemonError(error)
        loaded_ref = message.get("stream", "").strip().rpartition(" ")[2] or loaded_ref
    for image in images:
        ref = image.tags[0] if image.tags else loaded_ref
        env.journal.record_image(image.image_id, env.skep_api.get(f"/images/{ref}/json")["Id"])


def resolve_image(env: MigrationEnv, container: Json) -> str:
    """Return a container's image reference, or the image id if the tag now names another image."""
    name: str = container["Config"]["Image"]
    old_id: str = container["Image"]
    new_id = env.journal.current.images.get(old_id, old_id)
    # In Docker's containerd store, the id identifies an index; the manifest selects the platform.
    if manifest := container.get("ImageManifestDescriptor"):
        with suppress(DaemonError):
            new_id = env.skep_api.get(f"/images/{manifest['digest']}/json")["Id"]
    with suppress(DaemonError):
        if env.skep_api.get(f"/images/{name}/json")["Id"] == new_id:
            return name
    return new_id


def _report_progress(env: MigrationEnv, label: str, chunks: Iterator[bytes]) -> Iterator[bytes]:
    transferred_bytes = 0
    for chunk in chunks:
        transferred_bytes += len(chunk)
        env.progress.show_bytes(label, transferred_bytes)
        yield chunk
