"""Leave a database out of a stack's rollback, which would change its major version."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.kept_versions import explain_kept_version
from manager.stacks.core.members import take_snapshot
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision


def keep_versions(tx: Transaction, release: StackRevision) -> tuple[StackRevision, list[Remark]]:
    """Return a release whose baseline has the present spec of each database that must keep it."""
    services, notes = {**release.baseline.services}, []
    for name, saved in release.baseline.services.items():
        service = tx.services.find(name=name)
        if service is not None and (reason := explain_kept_version(tx, service, saved.spec)):
            services[name] = take_snapshot(tx, release.stack).services[name]
            notes.append(Remark.warning(f"service {name}", reason))
    return replace(release, baseline=replace(release.baseline, services=services)), notes
