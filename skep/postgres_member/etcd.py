"""The member's etcd: its command line, its membership, and Patroni's keys."""

from __future__ import annotations

import json
import shutil
from base64 import b64decode, b64encode
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from skep.postgres_member.calls import call_etcd
from skep.postgres_member.core.config import (
    CERTIFICATE,
    ETCD_PEER_PORT,
    ETCD_PORT,
    KEY,
    SCOPE,
    STATE_DIR,
    MemberConfig,
    format_name,
)
from skep.postgres_member.core.formation import SLOTS
from skep.postgres_member.files import sync

_DATA = Path(STATE_DIR, "etcd")


def has_state() -> bool:
    """Return whether etcd has run on this volume."""
    return any(_DATA.glob("member/wal/*.wal"))


def discard_state() -> None:
    """Delete etcd's data. The rename makes that atomic."""
    trash = _DATA.with_suffix(".old")
    shutil.rmtree(trash, ignore_errors=True)
    if _DATA.exists():
        _DATA.rename(trash)
        sync(trash.parent)
        shutil.rmtree(trash)


def make_command(config: MemberConfig, group: str, slots: Sequence[int]) -> list[str]:
    """Return the command for a cluster of these slots. An etcd with state ignores them."""
    flags = {
        "name": format_name(config.slot),
        "data-dir": _DATA,
        "listen-client-urls": f"http://127.0.0.1:{ETCD_PORT}",
        "advertise-client-urls": f"http://127.0.0.1:{ETCD_PORT}",
        "listen-peer-urls": f"https://0.0.0.0:{ETCD_PEER_PORT}",
        "initial-advertise-peer-urls": _format_url(config, config.slot),
        "initial-cluster": ",".join(
            f"{format_name(slot)}={_format_url(config, slot)}" for slot in slots
        ),
        "initial-cluster-state": "new" if len(slots) == 1 else "existing",
        "initial-cluster-token": group,
        "peer-cert-file": CERTIFICATE,
        "peer-key-file": KEY,
        "peer-trusted-ca-file": CERTIFICATE,
        "peer-client-cert-auth": "true",
        # The key proves membership. A task's address does not, and changes.
        "experimental-peer-skip-client-san-verification": "true",
        # Members join as learners, which cannot break the quorum.
        "strict-reconfig-check": "false",
        "heartbeat-interval": 200,
        "election-timeout": 1500,
        "auto-compaction-retention": "1h",
        "snapshot-count": 5000,
        "max-wals": 2,
        "log-level": "error",
    }
    return ["etcd", *(f"--{name}={value}" for name, value in flags.items())]


def admit(config: MemberConfig, slot: int) -> list[int]:
    """Replace a slot's member by a new learner; return the cluster's slots."""
    if former := _list_members(config).get(slot):
        call_etcd("cluster/member/remove", {"ID": former["ID"]})
    call_etcd("cluster/member/add", {"peerURLs": [_format_url(config, slot)], "isLearner": True})
    return sorted(_list_members(config))


def promote(config: MemberConfig, slot: int) -> None:
    """Give a learner its vote. etcd refuses that until the learner has caught up."""
    member = _list_members(config).get(slot, {})
    if member.get("isLearner"):
        call_etcd("cluster/member/promote", {"ID": member["ID"]})


def hand_over_leadership(config: MemberConfig, slot: int) -> None:
    """Make another member etcd's leader, if this member is."""
    status = call_etcd("maintenance/status", {})
    is_leader = status.get("leader") == status["header"]["member_id"]
    if is_leader and (target := _list_members(config).get(slot)):
        call_etcd("maintenance/transfer-leadership", {"targetID": target["ID"]})


def read_key(name: str) -> Any:
    """Return the value of one of Patroni's keys, or None. This needs a quorum and a vote."""
    pairs = call_etcd("kv/range", {"key": _encode(f"/service/{SCOPE}/{name}")}).get("kvs")
    return json.loads(b64decode(pairs[0]["value"])) if pairs else None


def write_key(name: str, value: object) -> None:
    """Set one of Patroni's keys."""
    call_etcd(
        "kv/put", {"key": _encode(f"/service/{SCOPE}/{name}"), "value": _encode(json.dumps(value))}
    )


def _list_members(config: MemberConfig) -> dict[int, dict[str, Any]]:
    slots = {_format_url(config, slot): slot for slot in SLOTS}
    members = call_etcd("cluster/member/list", {"linearizable": True})["members"]
    return {slots[member["peerURLs"][0]]: member for member in members}


def _format_url(config: MemberConfig, slot: int) -> str:
    return f"https://{config.format_host(slot)}:{ETCD_PEER_PORT}"


def _encode(text: str) -> str:
    return b64encode(text.encode()).decode()
