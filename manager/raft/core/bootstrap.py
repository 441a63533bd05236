"""The first entries of a new cluster."""

from __future__ import annotations

from collections.abc import Mapping

from manager.raft.core.messages import (
    ConfChange,
    ConfChangeKind,
    ConfChangeSingle,
    Entry,
    EntryKind,
    HardState,
    encode_conf_change,
)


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
