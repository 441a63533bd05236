"""Promotion: a deploy of the images that another stack runs. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated, Final

from msgspec import Meta, Struct, field

from skep.api.types.nodes import Platform

NODE_PROMOTION_PATH: Final = "/skep/images/promote"


class ReleasedImage(Struct, frozen=True, kw_only=True):
    """The image that a service runs.

    Labels:    the labels that describe the image, if a deploy has built it.
    IsLocal:   the image is in no registry.
    IsMember:  `failover: true` has derived the image from the database's own.
    NodeIDs:   nodes that are up and have a local image, with all its platforms.
    """

    Image: str
    Platforms: list[Platform] = field(default_factory=list)
    Labels: dict[str, str] = field(default_factory=dict)
    IsLocal: bool = False
    IsMember: bool = False
    NodeIDs: list[str] = field(default_factory=list)


class RunningRelease(Struct, frozen=True, kw_only=True):
    """The images that a stack runs, by the services' names without the stack's prefix.

    Revision:   the revision that has deployed these images; 0 if another command has.
    Commits:    the commits that are known to give these images, oldest first.
    Problems:   the reasons against a promotion, such as a deploy in progress.
    IsWatched:  a failure would still roll the revision back.
    """

    Stack: str
    ClusterID: str
    Images: dict[str, ReleasedImage]
    Revision: int = 0
    Commits: list[str] = field(default_factory=list)
    Problems: list[str] = field(default_factory=list)
    IsWatched: bool = False


class PromotedImage(Struct, frozen=True, kw_only=True):
    """A service's name without a stack's prefix, and its new image as `NAME@DIGEST`.

    NodeID:  the node that needs the image for a build; "" if any node may have it.
    """

    Service: str
    Image: str
    NodeID: str = ""


class PromotionRequest(Struct, frozen=True, kw_only=True):
    """A request to let a stack use local images that the stack `From` of that cluster runs."""

    From: str
    ClusterID: str
    Images: Annotated[list[PromotedImage], Meta(max_length=200)]
    DryRun: bool = False
