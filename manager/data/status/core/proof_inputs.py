"""Decide whether a successful trial still shows that a restore would work."""

from __future__ import annotations

from hashlib import sha256

from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import find_backup_settings
from manager.state.objects.backup import VolumeBackup
from skep.api.databases import is_database_server


def compute_inputs_digest(state: State, volume: str, owner: str) -> str:
    """Identify a volume's load command and its database's image; "" without a labelled service.

    Other images do not count, or each release of an application would download its backup.
    """
    settings = find_backup_settings(state, volume, owner)
    service = state.unfiltered.services.find(name=settings.service_name)
    if service is None or (container := service.spec.TaskTemplate.ContainerSpec) is None:
        return ""
    command = [*container.Command, *container.Args]
    is_database = is_database_server(container.Image, command, service.spec.Labels)
    return sha256(f"{container.Image if is_database else ''} {settings.load}".encode()).hexdigest()


def find_proven_ns(state: State, record: VolumeBackup) -> int:
    """Return the end of a volume's last successful trial; 0 if its inputs have changed since."""
    if record.trial is None or not record.trial.proven_ns:
        return 0
    if record.former_scope_id:  # the present services are another scope's
        return record.trial.proven_ns
    digest = compute_inputs_digest(state, record.volume, record.owner)
    return record.trial.proven_ns if digest in ("", record.trial.inputs_digest) else 0
