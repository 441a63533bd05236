"""`python -m manager.check_backup FILE`: verify a backup by decrypting and decoding all of it.

Reads the backup key from stdin. Prints one line of JSON: the cluster id and object counts (exit
code 0), or {"error": ...} (exit code 1).
"""

from __future__ import annotations

import sys
from pathlib import Path

import msgspec

from manager.state.core.codec import FieldReader
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot
from manager.swarm.backup_file import AesGcmBackupCodec, BadBackup
from skep.api.errors import SkepError


def main() -> int:
    """Check the file; return the exit code."""
    if len(sys.argv) != 2:
        _print_json({"error": "usage: python -m manager.check_backup FILE"})
        return 1
    key = sys.stdin.read().strip()
    try:
        summary = _summarize(Path(sys.argv[1]), key)
    except SkepError as error:
        _print_json({"error": error.message})
        return 1
    _print_json(summary)
    return 0


def _summarize(path: Path, key: str) -> dict[str, object]:
    view = View(decode_snapshot(tuple(AesGcmBackupCodec().open(path, key)), FieldReader()))
    cluster = next(iter(view.clusters), None)
    if cluster is None:
        raise BadBackup("it holds no cluster")
    counts = {
        name: sum(1 for _ in getattr(view, name))
        for name in ("nodes", "services", "tasks", "networks", "secrets", "configs")
    }
    return {"cluster": cluster.id, **counts}


def _print_json(payload: dict[str, object]) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(payload) + b"\n")


if __name__ == "__main__":
    sys.exit(main())
