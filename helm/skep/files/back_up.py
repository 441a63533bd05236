"""Write a dated backup of the cluster's state, verify it, and delete the oldest ones.

    back_up.py HOST:PORT CERTIFICATES KEY_FILE DIRECTORY KEEP

CERTIFICATES is a directory with ca.pem, cert.pem and key.pem. The script needs Skep's modules.
"""

from __future__ import annotations

import os
import shutil
import sys
from datetime import UTC, datetime
from pathlib import Path

from cluster_api import Cluster

from agent.cli.backup_folder import format_backup_name, select_backups_to_prune
from agent.cli.main import main as skep


def main() -> int:
    """Return the exit code; a backup that fails its verification deletes no older one."""
    address, certificates, key_file, directory_name, keep = sys.argv[1:]
    directory = Path(directory_name)
    temporary = directory / ".backup.part"
    headers = {"Skep-Backup-Key": Path(key_file).read_text().strip()}
    try:
        with (
            Cluster(address, Path(certificates)).open("/cluster/backup", headers) as response,
            temporary.open("wb") as file,
        ):
            shutil.copyfileobj(response, file)
            file.flush()
            os.fsync(file.fileno())
        if skep(["cluster", "verify", str(temporary), "--key-file", key_file]):
            return 1
        temporary.replace(directory / format_backup_name(datetime.now(UTC)))
    finally:
        temporary.unlink(missing_ok=True)
    for name in select_backups_to_prune((path.name for path in directory.iterdir()), int(keep)):
        (directory / name).unlink()
    return 0


if __name__ == "__main__":
    sys.exit(main())
