"""The checks of `skep doctor` that read the node's files, and so run only on the node."""

from __future__ import annotations

import os
from datetime import UTC, datetime
from pathlib import Path

from skep.api.errors import SkepError
from skep.client.core.diagnosis import diagnose_certificate, diagnose_disk


def diagnose_data_root(data_root: str) -> list[str]:
    """Report low free space, and a node certificate that is invalid or about to expire."""
    disk = os.statvfs(data_root)
    return [
        *diagnose_disk(data_root, disk.f_bavail * disk.f_frsize),
        *_diagnose_certificate_file(Path(data_root) / "swarm/certificates/node.crt"),
    ]


def _diagnose_certificate_file(file: Path) -> list[str]:
    try:
        pem = file.read_bytes()
    except FileNotFoundError:
        return []
    except OSError as error:
        return [f"certificate: cannot read {file}: {error.strerror}"]
    from skep.pki.certificates import load_certificate  # noqa: PLC0415 - slow to import

    try:
        leaf = load_certificate(pem)
    except SkepError as error:
        return [f"certificate: {file} is damaged: {error.message}"]
    return diagnose_certificate(
        leaf.not_valid_before_utc, leaf.not_valid_after_utc, datetime.now(UTC)
    )
