"""Decide whether removing an image by name or id untags it, deletes it, or fails with a conflict.

Source:  the documentation of `docker rmi`. Error messages are Docker's, since clients match them.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from skep.api.errors import Conflict
from skep.api.ids import short_id
from skep.api.references import Reference


class DependentContainer(Struct, frozen=True):
    """A container that uses the image."""

    container_id: str
    running: bool


class RemovalPlan(Struct, frozen=True):
    """The references to untag, and whether to delete the image too."""

    untag: Sequence[Reference]
    delete: bool


def plan_removal(
    ref: str,
    image_id: str,
    references: Sequence[Reference],
    containers: Sequence[DependentContainer],
    *,
    force: bool,
    by_id: bool,
    requested_reference: Reference | None = None,
) -> RemovalPlan:
    """Plan the removal of an image.

    `ref` is the name or id that the user gave. `requested_reference` is the stored reference
    that matches `ref`, or None if `ref` is an id.

    Errors:  Conflict.
    """
    if by_id or requested_reference is None:
        _check_conflicts(image_id, references, containers, force=force)
        return RemovalPlan(references, delete=True)
    if not force and containers and is_single_reference(references):
        raise Conflict(
            f'conflict: unable to remove repository reference "{ref}" (must force) - container '
            f"{short_id(containers[0].container_id)} is using its referenced image "
            f"{short_id(image_id)}"
        )
    untagged = [requested_reference]
    remaining = [reference for reference in references if reference != requested_reference]
    if not requested_reference.digest and not any(
        other.tag and other.name == requested_reference.name for other in remaining
    ):
        untagged += [other for other in remaining if other.name == requested_reference.name]
        remaining = [other for other in remaining if other.name != requested_reference.name]
    is_in_use = any(container.running or not force for container in containers)
    return RemovalPlan(untagged, delete=not (remaining or is_in_use))


def is_single_reference(references: Sequence[Reference]) -> bool:
    """Return whether the references count as a single name.

    They do if there is at most one tag, and all digest references are in the same repository.
    """
    if len(references) < 2:
        return len(references) == 1
    tags = [reference for reference in references if reference.tag]
    if len(tags) > 1:
        return False
    repository = tags[0].name if tags else references[0].name
    return {reference.name for reference in references if reference.digest} == {repository}


def _check_conflicts(
    image_id: str,
    references: Sequence[Reference],
    containers: Sequence[DependentContainer],
    *,
    force: bool,
) -> None:
    running_container = next((container for container in containers if container.running), None)
    if running_container is not None:
        raise _conflict_error(
            image_id,
            "cannot be forced",
            f"image is being used by running container {short_id(running_container.container_id)}",
        )
    if force:
        return
    if len(references) > 1 and not is_single_reference(references):
        raise _conflict_error(
            image_id, "must be forced", "image is referenced in multiple repositories"
        )
    if containers:
        raise _conflict_error(
            image_id,
            "must be forced",
            f"image is being used by stopped container {short_id(containers[0].container_id)}",
        )


def _conflict_error(image_id: str, force_hint: str, reason: str) -> Conflict:
    return Conflict(f"conflict: unable to delete {short_id(image_id)} ({force_hint}) - {reason}")
