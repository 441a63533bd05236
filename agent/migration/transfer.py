"""Transfer images and volumes from Docker to Skep."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from agent.migration.core.inventory import Inventory, Json, get_name, is_managed_volume
from agent.migration.core.journal import get_last_start_time
from agent.migration.core.plan import ImageTransfer
from agent.migration.core.requests import build_volume_request
from agent.migration.daemon import DaemonClient, DaemonError, with_query
from agent.migration.env import MigrationEnv
from skep.api.errors import Conflict, Internal

_POLL_S = 0.2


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


def copy_volume(env: MigrationEnv, inventory: Inventory, volume: Json) -> None:
    """Create a volume on Skep with the files of Docker's volume, replacing an incomplete copy.

    Errors:  Conflict if a volume with this name was created after planning; DaemonError,
             Unavailable, Internal.
    """
    name = get_name(volume)
    if name in map(get_name, env.skep_api.get("/volumes")["Volumes"] or ()):
        # Only an incomplete copy, which the journal records as None, may be replaced.
        if env.journal.current.volumes.get(name, "") is not None:
            raise Conflict(f"a volume {name} was created on Skep meanwhile")
        env.skep_api.delete(f"/volumes/{name}")
    env.journal.record_volume(name, None)
    target = env.skep_api.post("/volumes/create", build_volume_request(volume))["Mountpoint"]
    if is_managed_volume(volume):
        source = f"{volume['Mountpoint']}/."
        try:
            _run_with_progress(env, name, "cp", "--archive", "--reflink=auto", source, target)
            _run_with_progress(env, name, "sync", "--file-system", target)
        except BaseException:
            # A partial copy may have filled the disk that the old containers need.
            env.skep_api.delete(f"/volumes/{name}")
            raise
    env.journal.record_volume(name, get_last_start_time(inventory, name))


def _run_with_progress(env: MigrationEnv, name: str, *command: str) -> None:
    """Run a command, and show how many bytes it has written. It is killed if this process dies."""
    with subprocess.Popen(
        ["setpriv", "--pdeathsig", "SIGKILL", "--", *command], stderr=subprocess.PIPE
    ) as process:
        try:
            while True:
                with suppress(subprocess.TimeoutExpired):
                    _, stderr = process.communicate(timeout=_POLL_S)
                    break
                if written_bytes := _read_written_bytes(process.pid):
                    env.progress.show_bytes(f"volume {name}", written_bytes)
        finally:
            process.kill()
    if process.returncode:
        reason = stderr.decode(errors="replace").partition("\n")[0]
        raise Internal(reason or f"{command[0]} exited with code {process.returncode}")


def _read_written_bytes(pid: int) -> int:
    with suppress(OSError, IndexError):
        return int(Path(f"/proc/{pid}/io").read_text().partition("wchar:")[2].split()[0])
    return 0
