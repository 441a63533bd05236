"""The Images gRPC service: nodes report their images, and ask where to fetch others."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import msgspec

from manager.caller import caller
from manager.images.cleanup.judge import ImageJudge
from manager.images.copy_loop import CopyLoop
from manager.images.tracker import ImageTracker
from manager.raft.proposals import NotLeader
from protos.skep.v1.dispatcher_pb2 import ApiValue
from protos.skep.v1.images_pb2 import ImagesResponse, ImagesWatchRequest
from skep.api.errors import InvalidArgument
from skep.api.types.cluster_images import (
    FailedCopy,
    ImageGrant,
    ImageQuery,
    ImageReport,
    KeepOrders,
    SourceQuery,
)
from skep.api.types.image_cleanup import NeedQuery
from skep.transport.server import FeedResponse, ServerCall

T = TypeVar("T")


class ImagesService:
    """The Images service. Only the leader serves it; the getters return None on a follower."""

    def __init__(
        self,
        get_tracker: Callable[[], ImageTracker | None],
        get_judge: Callable[[], ImageJudge | None],
        get_copies: Callable[[], CopyLoop | None],
    ) -> None:
        self._get_copies = get_copies
        self._get_judge = get_judge
        self._get_tracker = get_tracker

    async def Report(self, request: ApiValue, context: ServerCall) -> ImagesResponse:
        """Apply the caller's report. Errors: NoSession, NotLeader, InvalidArgument."""
        self._require_tracker().report(caller().node_id, _decode(request, ImageReport))
        return ImagesResponse()

    async def Resolve(self, request: ApiValue, context: ServerCall) -> ApiValue:
        """Return the local image with a name. Errors: NotLeader, InvalidArgument."""
        return _encode(await self._require_tracker().resolve(_decode(request, ImageQuery)))

    async def Locate(self, request: ApiValue, context: ServerCall) -> ApiValue:
        """Return the caller's source for a blob. Errors: Forbidden, NotLeader, InvalidArgument."""
        query = _decode(request, SourceQuery)
        return _encode(await self._require_tracker().locate(caller().node_id, query))

    async def ListNeeds(self, request: ApiValue, context: ServerCall) -> ApiValue:
        """Return how much the caller needs each image. Errors: NotLeader, InvalidArgument."""
        if (judge := self._get_judge()) is None:
            raise NotLeader
        return _encode(await judge.list_needs(caller().node_id, _decode(request, NeedQuery)))

    async def EndPull(self, request: ApiValue, context: ServerCall) -> ImagesResponse:
        """Record the end of the caller's pull. Errors: NotLeader, InvalidArgument."""
        self._require_tracker().end_pull(caller().node_id, _decode(request, ImageGrant))
        return ImagesResponse()

    def Watch(self, request: ImagesWatchRequest, context: ServerCall) -> FeedResponse[KeepOrders]:
        """Stream the images that the caller must keep. Errors: NoSession, NotLeader."""
        feed = self._require_copies().feeds.open(caller().node_id, request.session_id)
        return FeedResponse(feed, lambda orders: [_encode(orders)])

    async def ReportFailedCopy(self, request: ApiValue, context: ServerCall) -> ImagesResponse:
        """Record that the caller could not fetch an image. Errors: NotLeader, InvalidArgument."""
        self._require_copies().record_failure(caller().node_id, _decode(request, FailedCopy))
        return ImagesResponse()

    def _require_copies(self) -> CopyLoop:
        if (copies := self._get_copies()) is None:
            raise NotLeader
        return copies

    def _require_tracker(self) -> ImageTracker:
        if (tracker := self._get_tracker()) is None:
            raise NotLeader
        return tracker


def _decode(value: ApiValue, message_type: type[T]) -> T:
    try:
        return msgspec.msgpack.decode(value.msgpack, type=message_type)
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"invalid {message_type.__name__}: {error}") from error


def _encode(message: object) -> ApiValue:
    return ApiValue(version=1, msgpack=msgspec.msgpack.encode(message))
