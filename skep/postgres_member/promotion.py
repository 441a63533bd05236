"""Holds back a promotion until the fence permits it."""

from __future__ import annotations

import time
from functools import partial

from skep.postgres_member import etcd
from skep.postgres_member.calls import call_member
from skep.postgres_member.core.config import MemberConfig, parse_name
from skep.postgres_member.core.fence import LogEnd, may_promote
from skep.postgres_member.files import log

_TIMEOUT_S = 10


def wait_for_fence(config: MemberConfig) -> bool:
    """Return whether a promotion has become safe. Otherwise Patroni elects another member."""
    quorum = etcd.read_key("sync") or {}
    if not quorum.get("leader"):  # the group has had no primary
        return True
    former = parse_name(quorum["leader"])
    voters = [parse_name(name) for name in (quorum.get("sync_standby") or "").split(",") if name]
    deadline_s = time.monotonic() + _TIMEOUT_S
    while not may_promote(config.slot, former, voters, partial(_fetch_log_end, config)):
        if time.monotonic() > deadline_s:
            log("no promotion: another member may have commits that this member lacks")
            return False
        time.sleep(0.1)
    return True


def _fetch_log_end(config: MemberConfig, slot: int) -> LogEnd | None:
    try:
        end = call_member(config, slot, "log-end", timeout_s=1.5)
    except OSError:
        return None
    position = end["position"] and tuple(end["position"])
    return LogEnd(position, tuple(end["sources"]), end["may_commit"])
