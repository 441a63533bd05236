"""The Images gRPC service: nodes report their images, and ask where to fetch others."""

from __future__ import annotations

from typing import Final

from manager.caller import Caller
from manager.feature import on_leader
from manager.images.cleanup.judge import ImageJudge
from manager.images.copy_loop import CopyLoop
from manager.images.tracker import ImageTracker
from manager.loops.term import Term
from protos import calls
from protos.skep.v1.images_pb2 import ImagesWatchRequest
from skep.api.types.distribution.cluster_images import (
    FailedCopy,
    ImageGrant,
    ImageQuery,
    ImageReport,
    KeepOrders,
    ReportedImage,
    SourceQuery,
    SourceReply,
)
from skep.api.types.distribution.image_cleanup import ImageNeed, NeedQuery
from skep.transport.server import FeedResponse


async def report(term: Term, caller: Caller, request: ImageReport) -> None:
    """Apply the caller's report. Errors: NoSession, InvalidArgument."""
    term.get(ImageTracker).report(caller.node_id, request)


async def resolve(term: Term, caller: Caller, request: ImageQuery) -> ReportedImage | None:
    """Return the local image with a name."""
    return await term.get(ImageTracker).resolve(request)


async def locate(term: Term, caller: Caller, request: SourceQuery) -> SourceReply:
    """Return the caller's source for a blob. Errors: Forbidden."""
    return await term.get(ImageTracker).locate(caller.node_id, request)


async def list_needs(term: Term, caller: Caller, request: NeedQuery) -> list[ImageNeed]:
    """Return how much the caller needs each image."""
    return await term.get(ImageJudge).list_needs(caller.node_id, request)


async def end_pull(term: Term, caller: Caller, request: ImageGrant) -> None:
    """Record the end of the caller's pull."""
    term.get(ImageTracker).end_pull(caller.node_id, request)


def watch(term: Term, caller: Caller, request: ImagesWatchRequest) -> FeedResponse[KeepOrders]:
    """Stream the images that the caller must keep. Errors: NoSession."""
    feed = term.get(CopyLoop).feeds.open(caller.node_id, request.session_id)
    return FeedResponse(feed, lambda orders: [orders])


async def record_failed_copy(term: Term, caller: Caller, request: FailedCopy) -> None:
    """Record that the caller could not fetch an image."""
    term.get(CopyLoop).record_failure(caller.node_id, request)


HANDLERS: Final = (
    on_leader(calls.REPORT_IMAGES, report),
    on_leader(calls.RESOLVE_IMAGE, resolve),
    on_leader(calls.LOCATE_IMAGE, locate),
    on_leader(calls.LIST_IMAGE_NEEDS, list_needs),
    on_leader(calls.END_PULL, end_pull),
    on_leader(calls.WATCH_KEPT_IMAGES, watch),
    on_leader(calls.REPORT_FAILED_COPY, record_failed_copy),
)
