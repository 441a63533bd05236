"""Tag the snapshots of the cluster's state and images, and read the tags back."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from agent.data.restic.core.snapshots import SEQUENCE_TAG, ResticSnapshot, SnapshotSpec
from skep.api.types.data.cluster_backups import ClusterSnapshot, SnapshotOrigin
from skep.api.types.data.volume_steps import BackUpImage, BackUpState
from skep.process.times import from_api_time, to_api_time

STATE_FILE: Final = "cluster.bak"
IMAGE_FILE: Final = "image.tar"
FILTER: Final = {"skep.part-of": "cluster"}
"""The tag that all of these snapshots have."""

_CLUSTER: Final = "skep.cluster"
_WRITER: Final = "skep.writer"
_CONTENT: Final = "skep.content"
_IMAGES: Final = "skep.images"


def build_image_spec(step: BackUpImage) -> SnapshotSpec:
    """Describe the snapshot of an image. Its name is only for people who use restic."""
    return _build_spec(step.Origin, {_CONTENT: "image", "skep.image": step.Image.Name})


def build_state_spec(step: BackUpState) -> SnapshotSpec:
    """Describe the snapshot of the state."""
    images = ".".join(f"{key}-{id_}" for key, id_ in sorted(step.Images.items()))
    content = "state" if step.IsComplete else "incomplete-state"
    tags = {_CONTENT: content, _IMAGES: images, SEQUENCE_TAG: str(step.Sequence or "")}
    return _build_spec(step.Origin, tags)


def read_snapshots(entries: Iterable[ResticSnapshot]) -> list[ClusterSnapshot]:
    """Return the snapshots of states and images, oldest first."""
    snapshots = []
    for entry in sorted(entries, key=lambda entry: (from_api_time(entry.time), entry.id)):
        content = entry.get_tag(_CONTENT)
        pairs = (pair.partition("-") for pair in entry.get_tag(_IMAGES).split("."))
        origin = SnapshotOrigin(
            ClusterID=entry.get_tag(_CLUSTER),
            WriterID=entry.get_tag(_WRITER),
            Time=to_api_time(from_api_time(entry.time)),
        )
        if content in ("image", "state", "incomplete-state"):
            snapshot = ClusterSnapshot(
                ID=entry.id,
                Origin=origin,
                IsState=content != "image",
                IsComplete=content != "incomplete-state",
                Images={key: id_ for key, _, id_ in pairs if id_},
                Sequence=entry.sequence,
            )
            snapshots.append(snapshot)
    return snapshots


def _build_spec(origin: SnapshotOrigin, tags: dict[str, str]) -> SnapshotSpec:
    return SnapshotSpec(
        host=origin.ClusterID,
        time_ns=from_api_time(origin.Time),
        tags={**FILTER, _CLUSTER: origin.ClusterID, _WRITER: origin.WriterID, **tags},
    )
