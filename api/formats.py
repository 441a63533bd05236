"""The versions in which this release stores its files and the cluster's state.

`docs/formats.md` tells of each. A release reads all earlier ones; tests hold that.
"""

from __future__ import annotations

from typing import Final

CLUSTER_SCHEMA: Final = 3
"""The newest schema of the replicated state that managers of this release read."""

FIRST_READERS: Final = {1: "0.1.0", 2: "0.2.0", 3: "0.3.0"}
"""By schema of the replicated state: the first release that reads it."""

FILES: Final = {
    "engine.db": 1,
    "swarm/node.json": 1,
    "swarm/keys.json": 1,
    "swarm/tasks.db": 1,
    "swarm/raft.db": 1,
}
"""Below the data root: the newest version of each file that this release reads."""
