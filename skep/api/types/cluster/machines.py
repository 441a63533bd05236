"""The labels that mark an unfinished `skep cluster upgrade`, `skep node add` or `skep node rm`.

Releases up to 0.3.0 refuse unknown labels that begin with `skep.`, so these begin with `io.skep.`.
"""

from __future__ import annotations

import re
from typing import Final

from skep.process.times import SECOND_NS

JOINING_LABEL: Final = "io.skep.joining"
"""On a node, until `skep node add` activates it."""
REMOVING_LABEL: Final = "io.skep.removing"
"""On a node, from the first step of `skep node rm` until it is removed or activated."""
CLAIM_LABEL: Final = "io.skep.upgrade"
"""On the swarm, while an upgrade is unfinished."""
CLAIM_VALUE: Final = re.compile(r"node=(\w{1,64}) run=(\w{1,64}) heartbeat=(\d{1,18})", re.ASCII)
LONG_HEARTBEAT_NS: Final = 60 * SECOND_NS
