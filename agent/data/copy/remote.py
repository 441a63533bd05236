"""The target's requests for a volume of the source."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final, Literal

from agent.data.copy.listing_file import ListingFile
from agent.data.copy.programs import CHUNK_BYTES, Relay
from agent.data.copy.wire import VolumeReply, VolumeRequest
from agent.peers.client import Peer, PeerDialer
from agent.peers.wire import read_message, write_message
from skep.api.errors import Conflict, Unavailable
from skep.api.types.data.volume_steps import CopyVolumes

_MAX_REPLY_BYTES: Final = 2 * CHUNK_BYTES


@dataclass(frozen=True, slots=True)
class RemoteVolume:
    """An offered volume. Errors of all calls: PeerFailed; Conflict or Unavailable for a refusal."""

    dialer: PeerDialer
    step: CopyVolumes
    name: str

    async def fetch_listing(self, listing: ListingFile) -> int:
        """Fill a listing, and return the time before which a change counts as settled."""
        async with self._request("list") as (reader, _):
            while not (reply := await self._read_reply(reader)).is_last:
                await listing.append(reply.data)
            return reply.settled_before_s

    @asynccontextmanager
    async def connect_rsync(self, on_received: Callable[[int], None]) -> AsyncIterator[Relay]:
        """Yield the relay to an rsync server for the volume."""
        async with self._request("rsync") as (reader, writer):
            await self._read_reply(reader)
            yield Relay(reader, writer, self.dialer.silence_timeout_s, on_received)

    @asynccontextmanager
    async def _request(
        self, action: Literal["list", "rsync"]
    ) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
        step, offer = self.step, self.step.Offer
        peer = Peer(step.PeerName, step.PeerHost, offer.Port, offer.Fingerprint)
        request = VolumeRequest(
            operation_id=step.OperationID, ticket=offer.Ticket, volume=self.name, action=action
        )
        async with self.dialer.connect(peer) as (reader, writer):
            await write_message(writer, request)
            yield reader, writer

    async def _read_reply(self, reader: asyncio.StreamReader) -> VolumeReply:
        async with asyncio.timeout(self.dialer.silence_timeout_s):
            reply = await read_message(reader, VolumeReply, _MAX_REPLY_BYTES)
        if reply.error:
            error_type = Unavailable if reply.is_retryable else Conflict
            raise error_type(f"{self.step.PeerName}: {reply.error}")
        return reply
