"""`python -m manager.check_backup FILE`: verify a backup by decrypting and decoding all of it.

Reads the backup key from stdin. Prints one line of JSON: the cluster id and object counts (exit
code 0), or {"error": ...} (exit code 1). With `--summary` before FILE, it prints a `StateSummary`.
"""

from __future__ import annotations

import sys
from pathlib import Path

import msgspec

from manager.data.cluster.core.summary import count_objects, summarize_state
from manager.state.core.codec import FieldReader
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot
from manager.swarm.backup_file import AesGcmBackupCodec, BadBackup
from skep.api.errors import SkepError


def main() -> int:
    """Check the file; return the exit code."""
    is_detailed = sys.argv[1:2] == ["--summary"]
    if len(sys.argv) != 2 + is_detailed:
        _print_json({"error": "usage: python -m manager.check_backup FILE"})
        return 1
    key = sys.stdin.read().strip()
    try:
        view = _read_state(Path(sys.argv[-1]), key)
    except SkepError as error:
        _print_json({"error": error.message})
        return 1
    cluster_id = next(iter(view.clusters)).id
    _print_json(
        summarize_state(view) if is_detailed else {"cluster": cluster_id, **count_objects(view)}
    )
    return 0


def _read_state(path: Path, key: str) -> View:
    view = View(decode_snapshot(tuple(AesGcmBackupCodec().open(path, key)), FieldReader()))
    if next(iter(view.clusters), None) is None:
        raise BadBackup("it holds no cluster")
    return view


def _print_json(payload: object) -> None:
    sys.stdout.buffer.write(msgspec.json.encode(payload) + b"\n")


if __name__ == "__main__":
    sys.exit(main())
