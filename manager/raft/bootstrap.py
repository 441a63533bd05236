"""Bootstrap the Raft log of a new cluster; implement `--force-new-cluster` after quorum loss."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import structlog

from manager.raft.core.members import Configuration, apply_change, from_conf_state
from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    ConfState,
    Entry,
    EntryKind,
    HardState,
    SnapshotMeta,
    decode_conf_change,
    encode_conf_change,
)
from manager.raft.members import (
    MemberAddress,
    MemberTable,
    decode_member_table,
    encode_member_table,
    encode_members,
)
from manager.raft.storage.interface import RaftStorage, StoredLog, StoredSnapshot, WriteBatch
from skep.api.errors import Conflict

log = structlog.get_logger(__name__)

_FIRST_TERM = 1


def build_bootstrap_entries(voters: Mapping[int, bytes]) -> tuple[HardState, tuple[Entry, ...]]:
    """Return the hard state and entries that each initial voter persists before it starts.

    Each entry is a committed conf change that adds one voter; `voters` maps ids to contexts.
    Members that join later start with empty storage, and receive these entries or a snapshot.
    """
    entries = tuple(
        Entry(
            term=1,
            index=index,
            kind=EntryKind.CONF_CHANGE,
            data=encode_conf_change(
                ConfChange((ConfChangeSingle(ConfChangeKind.ADD_VOTER, id_),), context=context)
            ),
        )
        for index, (id_, context) in enumerate(sorted(voters.items()), start=1)
    )
    return HardState(term=1, commit=len(entries)), entries


async def bootstrap_cluster(
    storage: RaftStorage, stored: StoredLog, local_member: MemberAddress
) -> None:
    """Write the first entries of a new cluster into an empty log."""
    _check_empty(stored)
    hard_state, entries = build_bootstrap_entries(
        {stored.raft_id: encode_members({stored.raft_id: local_member})}
    )
    await storage.write(WriteBatch(entries, hard_state))


async def bootstrap_from_snapshot(
    storage: RaftStorage,
    stored: StoredLog,
    local_member: MemberAddress,
    chunks: Iterable[bytes],
    index: int,
) -> None:
    """Initialise an empty log from a backup's snapshot, with this manager as the only member.

    index:  the snapshot's last index; the log continues from it, so object versions keep rising.
    """
    _check_empty(stored)
    handle, count = await storage.stage_snapshot(), 0
    for chunk in chunks:
        await storage.write_chunk(handle, count, chunk)
        count += 1
    snapshot = StoredSnapshot(
        meta=SnapshotMeta(index=index, term=_FIRST_TERM, conf=ConfState(voters=(stored.raft_id,))),
        encoded_member_table=encode_member_table(
            MemberTable(members={stored.raft_id: local_member})
        ),
        chunk_count=count,
        handle=handle,
    )
    hard_state = HardState(term=_FIRST_TERM, vote=stored.raft_id, commit=index)
    await storage.write(WriteBatch(hard_state=hard_state, snapshot=snapshot))


async def force_new_cluster(
    storage: RaftStorage, stored: StoredLog, local_member: MemberAddress
) -> None:
    """Remove all other members from the configuration, keeping all log entries.

    Call this before creating `RaftNode`, and reopen the log afterwards. Entries that were not
    known to be committed are kept too, since some may have been acknowledged to clients.
    """
    if stored.is_empty:
        raise Conflict(
            "this manager was never part of a cluster: there is nothing to continue from"
        )
    term, index = stored.hard_state.term + 1, stored.start.index + len(stored.entries)
    entries: list[Entry] = []
    for conf_change in _plan_single_member_changes(stored, local_member):
        index += 1
        data = encode_conf_change(conf_change)
        entries.append(Entry(term=term, index=index, kind=EntryKind.CONF_CHANGE, data=data))
    hard_state = HardState(term=term, vote=stored.raft_id, commit=index)
    await storage.write(WriteBatch(entries, hard_state))
    log.warning("raft.new_cluster_forced", raft_id=stored.raft_id, term=term, index=index)


def _plan_single_member_changes(stored: StoredLog, local_member: MemberAddress) -> list[ConfChange]:
    """Return the conf changes that reduce the log's membership to the local member."""
    own_id = stored.raft_id
    config, member_table = _replay_membership(stored)
    changes: list[ConfChange] = []
    if config.is_joint():
        changes.append(ConfChange())
        config = apply_change(config, changes[-1])
    changes.append(
        _build_conf_change(ConfChangeKind.ADD_VOTER, own_id, encode_members({own_id: local_member}))
    )
    other_ids = (config.all_members() | set(member_table.members)) - {own_id}
    changes.extend(
        _build_conf_change(ConfChangeKind.REMOVE, raft_id) for raft_id in sorted(other_ids)
    )
    return changes


def _replay_membership(stored: StoredLog) -> tuple[Configuration, MemberTable]:
    """Return the configuration and member table after applying every conf change in the log."""
    config = from_conf_state(stored.snapshot.meta.conf)
    member_table = decode_member_table(stored.snapshot.encoded_member_table)
    for entry in stored.entries:
        if entry.kind is EntryKind.CONF_CHANGE and entry.index > stored.snapshot.meta.index:
            conf_change = decode_conf_change(entry.data)
            config = apply_change(config, conf_change)
            member_table = member_table.apply(conf_change)
    return config, member_table


def _build_conf_change(kind: ConfChangeKind, raft_id: int, context: bytes = b"") -> ConfChange:
    return ConfChange(changes=(ConfChangeSingle(kind=kind, id=raft_id),), context=context)


def _check_empty(stored: StoredLog) -> None:
    if not stored.is_empty:
        raise Conflict("this manager's log is not empty: it cannot bootstrap a cluster")
