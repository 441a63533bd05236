"""Offer volumes to the target of a move, and serve its requests."""

from __future__ import annotations

import asyncio
import hmac
import secrets
from dataclasses import dataclass, field
from typing import Final, NoReturn

from agent.data.copy.core.rsync import SILENCE_TIMEOUT_S
from agent.data.copy.programs import Relay, list_files, send_files
from agent.data.copy.wire import VOLUMES_SERVICE, VolumeReply, VolumeRequest
from agent.data.env import DataEnv, StepProgress
from agent.data.safeguards.mapped_files import settle_files
from agent.data.safeguards.mounts import check_after_stop, check_before_stop
from agent.data.sandbox.process import VolumeMount, find_program
from agent.peers.server import PeerCall, PeerServer
from agent.peers.wire import decode_message, write_message
from engine.volumes.staging import get_plain_volume
from skep.api.errors import Conflict, Forbidden, SkepError, Unavailable
from skep.api.types.data.volume_steps import OfferVolumes, VolumeDefinition, VolumeOffer
from skep.process.tasks import wait_first

_TICKET_BYTES: Final = 32
_KEEP_ALIVE_INTERVAL_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class _Offer:
    step: OfferVolumes
    ticket: bytes = field(default_factory=lambda: secrets.token_bytes(_TICKET_BYTES))
    withdrawn: asyncio.Event = field(default_factory=asyncio.Event)


class CopySource:
    """Holds an offer for each operation. Its ticket lets one peer read the offered volumes."""

    def __init__(self, env: DataEnv, server: PeerServer) -> None:
        self._env = env
        self._server = server
        self._offers: dict[str, _Offer] = {}
        server.add_service(VOLUMES_SERVICE, self._serve)

    async def offer(self, env: DataEnv, step: OfferVolumes, _: StepProgress) -> VolumeOffer:
        """Replace an operation's offer. Errors: Conflict, and those of the volumes' checks."""
        if (endpoint := self._server.endpoint) is None:
            raise Conflict(
                "this node sends no data to other nodes: set its image-peer-port in daemon.json"
            )
        find_program("rsync")
        records = [get_plain_volume(env.volumes, name) for name in step.Volumes]
        check = check_after_stop if step.IsFinal else check_before_stop
        for name in () if step.StaysInUse else step.Volumes:
            check(env, name)
        self.withdraw(step.OperationID)
        offer = self._offers[step.OperationID] = _Offer(step)
        return VolumeOffer(
            Volumes=[
                VolumeDefinition(Name=record.name, Owner=record.stack, Labels=record.labels or {})
                for record in records
            ],
            Port=endpoint.Port,
            Fingerprint=endpoint.Fingerprint,
            Ticket=offer.ticket,
        )

    def withdraw(self, operation_id: str) -> None:
        """End an operation's offer, if any, and its connections."""
        if offer := self._offers.pop(operation_id, None):
            offer.withdrawn.set()

    async def _serve(self, call: PeerCall) -> None:
        request = decode_message(call.request, VolumeRequest)
        try:
            offer = self._authorize(request, call.node_id)
            volume = self._env.build_mount(request.volume)
            if request.action == "list":
                work = _send_listing(call, volume, is_live=not offer.step.IsFinal)
            else:
                work = _send_files(call, volume)
            await wait_first(work, _fail_when_withdrawn(offer))
        except SkepError as error:
            reply = VolumeReply(error=error.message, is_retryable=isinstance(error, Unavailable))
            await write_message(call.writer, reply)

    def _authorize(self, request: VolumeRequest, node_id: str) -> _Offer:
        offer = self._offers.get(request.operation_id)
        if offer is None or not hmac.compare_digest(request.ticket, offer.ticket):
            raise Unavailable("the ticket is no longer valid")  # as after a restart
        if node_id != offer.step.PeerNodeID or request.volume not in offer.step.Volumes:
            raise Forbidden("the ticket is for another node or another volume")
        if offer.step.IsFinal:
            check_after_stop(self._env, request.volume)
        return offer


async def _fail_when_withdrawn(offer: _Offer) -> NoReturn:
    await offer.withdrawn.wait()
    raise ConnectionAbortedError("the offer was withdrawn")


async def _send_files(call: PeerCall, volume: VolumeMount) -> None:
    await write_message(call.writer, VolumeReply(is_last=True))
    await send_files(volume, Relay(call.reader, call.writer, SILENCE_TIMEOUT_S))
    call.writer.close()  # rsync's client waits for the end of the connection


async def _send_listing(call: PeerCall, volume: VolumeMount, *, is_live: bool) -> None:
    async def send(data: bytes) -> None:
        async with asyncio.timeout(SILENCE_TIMEOUT_S):
            await write_message(call.writer, VolumeReply(data=data))

    async def keep_alive() -> NoReturn:
        while True:
            await asyncio.sleep(_KEEP_ALIVE_INTERVAL_S)
            await send(b"")

    async def settle_and_list() -> int:
        settled_before_s = await settle_files(volume.path, is_live=is_live)
        await list_files(volume, send, is_live=is_live)
        return settled_before_s

    settled_before_s = await wait_first(settle_and_list(), keep_alive())
    await write_message(call.writer, VolumeReply(is_last=True, settled_before_s=settled_before_s))
