"""The versioned list of peers, from which every node's updates are cut.

All nodes get the same list. So a change is encoded once, however many nodes receive it.
"""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import sha256
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec

from skep.api.types.networking.wireguard import WireGuardPeer, WireGuardPhase
from skep.api.types.networking.wireguard_sync import WireGuardUpdate

_MAX_REMOVED_PEERS: Final = 1000
_MAX_CACHED_UPDATES: Final = 16


class Settings(NamedTuple):
    """The part of the updates that is not about a peer."""

    phase: WireGuardPhase
    port: int
    data_path_port: int


class _Entry(NamedTuple):
    version: int
    peer: WireGuardPeer | None  # None for a removed peer
    digest: int


class PeerTable:
    """The settings and the peers. Versions start again with each leader.

    settings_version:  the version that has the current settings.
    key_version:       the version that has all current keys.
    """

    def __init__(self) -> None:
        self.version = self.settings_version = self.key_version = 0
        self.settings = Settings(WireGuardPhase.OFF, 0, 0)
        self._entries: dict[str, _Entry] = {}  # the oldest change first
        self._digest = 0
        self._oldest_version = 1  # changes since an earlier version are no longer known
        self._encoded: dict[int, bytes] = {}

    @property
    def digest(self) -> bytes:
        """A digest of the peers, which is the same on every leader."""
        return self._digest.to_bytes(sha256().digest_size)

    def update(self, settings: Settings, peers: Mapping[str, WireGuardPeer]) -> bool:
        """Replace the content; return whether it has changed."""
        old = {id_: entry.peer for id_, entry in self._entries.items() if entry.peer}
        changed = [id_ for id_ in old | dict(peers) if old.get(id_) != peers.get(id_)]
        has_new_settings = settings != self.settings
        if not changed and not has_new_settings:
            return False
        self.version += 1
        self._encoded.clear()
        if has_new_settings:
            self.settings, self.settings_version = settings, self.version
        for node_id in changed:
            if _get_keys(old.get(node_id)) != _get_keys(peers.get(node_id)):
                self.key_version = self.version
            self._put(node_id, peers.get(node_id))
        if len(self._entries) - len(peers) > _MAX_REMOVED_PEERS:
            self._entries = {id_: entry for id_, entry in self._entries.items() if entry.peer}
            self._oldest_version = self.version
        return True

    def encode_update(self, since: int, retired_key: str = "", approved_key: str = "") -> bytes:
        """Return the update for a node that has the version `since`; 0 if it has no peers."""
        if retired_key or approved_key:
            return self._encode(since, retired_key, approved_key)
        if since not in self._encoded:
            if len(self._encoded) >= _MAX_CACHED_UPDATES:
                self._encoded.clear()
            self._encoded[since] = self._encode(since, "", "")
        return self._encoded[since]

    def _encode(self, since: int, retired_key: str, approved_key: str) -> bytes:
        is_complete = since < self._oldest_version
        newest_first = reversed(self._entries.items())
        changes = [*takewhile(lambda item: is_complete or item[1].version > since, newest_first)]
        update = WireGuardUpdate(
            Version=self.version,
            Phase=self.settings.phase,
            Port=self.settings.port,
            DataPathPort=self.settings.data_path_port,
            Digest=self.digest,
            IsComplete=is_complete,
            Peers=tuple(entry.peer for _, entry in changes if entry.peer),
            RemovedPeers=() if is_complete else tuple(id_ for id_, e in changes if not e.peer),
            RetiredKey=retired_key,
            ApprovedKey=approved_key,
        )
        return msgspec.msgpack.encode(update)

    def _put(self, node_id: str, peer: WireGuardPeer | None) -> None:
        if (old := self._entries.pop(node_id, None)) is not None:
            self._digest ^= old.digest
        digest = int.from_bytes(sha256(msgspec.msgpack.encode(peer)).digest()) if peer else 0
        self._digest ^= digest
        self._entries[node_id] = _Entry(self.version, peer, digest)


def _get_keys(peer: WireGuardPeer | None) -> tuple[str, str]:
    return ("", "") if peer is None else (peer.PublicKey, peer.NextPublicKey)
