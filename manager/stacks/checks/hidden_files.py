"""Report volumes that hide a built image's files: an image fills a volume only once."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from manager.orchestrator.claims.core.consumers import build_consumer
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.state.queries.mounts import list_mounts
from manager.trust.core.checks import get_image
from skep.api.anonymous_volumes import SCRATCH_DIRECTORIES
from skep.api.databases import is_database
from skep.api.labels.table.services import BUILT_FILES, VOLUME_FROM_IMAGE
from skep.api.mount_targets import clean_target
from skep.api.types.containers import Mount
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stack_builds import VolumeFiles, parse_built_files
from skep.api.types.services import ServiceSpec

# `COPY . .` often brings a developer's own uploads and logs, which the volume should hide.
_DATA_FOLDER: Final = re.compile(r"/(?:uploads?|media(?:files)?|logs?)$")


def check_hidden_files(comparison: Comparison) -> Iterator[Remark]:
    """Yield a note for each such volume, and a hazard if its files change."""
    for spec in filter(None, map(comparison.after.get, comparison.declared_names)):
        old, subject = comparison.before.get(spec.Name), f"service {spec.Name}"
        for files in _iter_hidden_files(comparison, spec):
            remedy = (
                "for code, remove the volume, or mount a named volume with the label "
                f"`{VOLUME_FROM_IMAGE}: {spec.Name.removeprefix(f'{comparison.stack}_')}`; "
                "for data, keep the files out of the image"
            )
            text = f"the volume at {files.Path} gets the image's files once, and hides later builds"
            yield Remark.note("volume", subject, text, remedy)
            if old and (change := _describe_change(old, spec, files)):
                yield Remark.hazard(HazardKind.FILE, subject, change, remedy)


def _iter_hidden_files(comparison: Comparison, spec: ServiceSpec) -> Iterator[VolumeFiles]:
    image = get_image(spec)
    for files in parse_built_files(BUILT_FILES.read(spec.Labels)):
        is_data = is_database(image, files.Path, spec.Labels) or _DATA_FOLDER.search(files.Path)
        if not is_data and _is_filled_once(comparison, spec, files):
            yield files


def _is_filled_once(comparison: Comparison, spec: ServiceSpec, files: VolumeFiles) -> bool:
    """Return whether the image fills a volume at this path that outlives the task."""
    mount = _find_mount(spec, files.Path)
    if mount is not None and mount.Source:
        return mount.Type == "volume" and not (mount.VolumeOptions and mount.VolumeOptions.NoCopy)
    consumer = build_consumer(spec, comparison.stack, has_auto_claims=True)
    if not (consumer and comparison.rules.pins_volumes) or spec.Mode.ReplicatedJob:
        return False
    if mount is None:
        return files.IsDeclared and files.Path not in SCRATCH_DIRECTORIES
    return mount.Type == "volume" and not mount.ReadOnly


def _describe_change(old: ServiceSpec, new: ServiceSpec, files: VolumeFiles) -> str:
    """Return the hazard of a volume that the service keeps while its image changes; else ""."""
    digests = {f.Path: f.Digest for f in parse_built_files(BUILT_FILES.read(old.Labels))}
    before, after = (_find_mount(spec, files.Path) for spec in (old, new))
    is_same_volume = (before and before.Source) == (after and after.Source)
    is_same_content = get_image(old) == get_image(new) or digests.get(files.Path) == files.Digest
    if is_same_content or not is_same_volume:
        return ""
    if files.Path not in digests:
        return f"its new image has files at {files.Path}, which the volume there may hide"
    return f"its new image has other files at {files.Path}, but the volume there keeps the old ones"


def _find_mount(spec: ServiceSpec, path: str) -> Mount | None:
    return next((m for m in list_mounts(spec.TaskTemplate) if clean_target(m.Target) == path), None)
