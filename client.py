"""Tell the user of a clone's `skep` script of release 0.3.0 to renew it.

That script imports `client.main`, and its environment cannot import the package `skep`. This file
is not part of the distribution.
"""

from pathlib import Path

raise SystemExit(
    "skep: this command was installed before the last `git pull`. "
    f"Run `make upgrade` in {Path(__file__).parent}"
)
