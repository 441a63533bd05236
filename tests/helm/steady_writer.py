"""Create configs continuously until stdin closes; then print the writes, errors and longest gap.

steady_writer.py HOST:PORT CERTIFICATES, with the chart's scripts on PYTHONPATH.
"""

from __future__ import annotations

import json
import secrets
import select
import sys
import time
from http.client import HTTPException
from pathlib import Path

from cluster_api import Cluster


def main() -> None:
    cluster = Cluster(sys.argv[1], Path(sys.argv[2]))
    written, errors, gap_s, last_s = [], [], 0.0, time.monotonic()
    while not select.select([sys.stdin], [], [], 0.05)[0]:
        name = secrets.token_hex(8)
        try:
            cluster.request("POST", "/configs/create", {"Name": name, "Data": "eA=="})
        except (OSError, HTTPException) as error:
            errors.append(f"{time.strftime('%X')} {error}")
            continue
        written.append(name)
        gap_s, last_s = max(gap_s, time.monotonic() - last_s), time.monotonic()
    gap_s = max(gap_s, time.monotonic() - last_s)
    json.dump({"written": written, "errors": errors, "gap_s": gap_s}, sys.stdout)


if __name__ == "__main__":
    main()
