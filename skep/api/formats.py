"""The format versions of this release's files and of the cluster's state.

`docs/reference/formats.md` describes them. Every release can read all earlier versions.
`skep upgrade` of other releases reads `CLUSTER_SCHEMA` and `FILES` by name: do not rename them.
"""

from __future__ import annotations

from typing import Final

CLUSTER_SCHEMA: Final = 6
"""The newest schema of the replicated state that managers of this release read."""

MIN_RELEASE_BY_SCHEMA: Final = {
    1: "0.1.0",
    2: "0.2.0",
    3: "0.3.0",
    4: "0.4.0",
    5: "0.5.0",
    6: "0.6.0",
}
"""The first Skep release that can read each schema version of the replicated state."""

FILES: Final = {
    "engine.db": 1,
    "swarm/node.json": 1,
    "swarm/keys.json": 1,
    "swarm/tasks.db": 1,
    "swarm/raft.db": 1,
}
"""The newest version of each file that this release reads, by path below the data root."""
