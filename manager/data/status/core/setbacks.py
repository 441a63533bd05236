"""Report the homes that have gone back in time, and where their newer data may be."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from manager.data.restores.core.snapshots import SHORT_ID_LENGTH
from manager.data.status.core.problems import get_subject
from manager.orchestrator.claims.core.member_data import find_claim_member
from manager.orchestrator.claims.core.placement import get_hostname
from manager.orchestrator.claims.core.setbacks import keeps_newer_copies, list_set_back_sources
from manager.state.core.query import View
from manager.state.objects.claim import Claim, Setback
from manager.state.queries.node_facts import get_node_ref
from manager.state.queries.standby_copies import list_standby_copies
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.process.times import format_whole_seconds


def check_setbacks(view: View) -> Iterator[Finding]:
    """Yield a finding for each volume or folder that lacks confirmed writes."""
    homes = {
        (claim.owner, source, claim.node_id): (claim, claim.setback)
        for claim in view.claims.scan()
        if claim.setback
        for source in list_set_back_sources(claim)
    }
    for (owner, source, _), (claim, setback) in sorted(homes.items()):
        start = "an unknown time"
        if setback.from_ns:
            start = f"about {format_whole_seconds(setback.from_ns)}"
        message = (
            f"the disk of its home {get_hostname(view, claim)} went back in time: it lacks the "
            f"writes from {start} until at least {format_whole_seconds(setback.to_ns)}"
        )
        choices = "; ".join(_iter_choices(view, claim, setback, source))
        yield get_subject(source, owner).report(
            FindingLevel.ERROR, "home-set-back", message, "skep volume homes", choices
        )


def _iter_choices(view: View, claim: Claim, setback: Setback, source: str) -> Iterator[str]:
    node = view.nodes.get(claim.node_id)
    ref = shlex.quote(claim.node_id if node is None else get_node_ref(view, node))
    yield f"To keep this data, run `skep volume set-home {shlex.quote(claim.name)} {ref}`"
    if member := find_claim_member(view, [claim]):
        yield f"nothing is to do if {member.name} catches up with another primary"
        return
    if snapshot_id := setback.snapshots.get(source):
        command = f"skep volume restore {source} --snapshot {snapshot_id[:SHORT_ID_LENGTH]}"
        yield f"`{command} --replace` restores a newer backup"
    copies = list_standby_copies(view.unfiltered, source, claim.owner)
    if copies and copies[0][0].time_ns and keeps_newer_copies(view, source, claim.owner):
        yield (
            "its standby copy is kept as it was: to use it, switch the machine off, and run "
            f"`skep node recover {ref}`"
        )
