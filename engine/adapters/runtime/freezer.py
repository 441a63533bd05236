"""Freeze and thaw a cgroup as the runtime does, without starting the runtime.

The runtime reads the paused state from the kernel and does not store it, so these functions can be
mixed with `runc pause` and `runc resume`.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from pathlib import Path

_TIMEOUT_S = 1.0
_POLL_S = 0.001


def set_frozen(cgroups: Mapping[str, str], *, frozen: bool) -> bool:
    """Freeze or thaw, and return once it is done; False on failure or timeout.

    `cgroups` maps controllers to directories; the key "" is for cgroup v2. Blocks for at most
    a second. If freezing fails, the cgroup is thawed again.
    """
    if directory := cgroups.get("freezer"):
        return _set_frozen_v1(Path(directory), frozen=frozen)
    if directory := cgroups.get(""):
        return _set_frozen_v2(Path(directory), frozen=frozen)
    return False


def _set_frozen_v1(cgroup: Path, *, frozen: bool) -> bool:
    target = "FROZEN" if frozen else "THAWED"
    state = cgroup / "freezer.state"
    deadline = time.monotonic() + _TIMEOUT_S
    try:
        while True:
            # A new process can escape the first write, so it is repeated.
            state.write_text(target)
            if state.read_text().strip() == target:
                return True
            if time.monotonic() > deadline:
                break
            time.sleep(_POLL_S)
        if frozen:
            state.write_text("THAWED")
    except OSError:
        return False
    return False


def _set_frozen_v2(cgroup: Path, *, frozen: bool) -> bool:
    expected = f"frozen {int(frozen)}"
    deadline = time.monotonic() + _TIMEOUT_S
    try:
        (cgroup / "cgroup.freeze").write_text(str(int(frozen)))
        while expected not in (cgroup / "cgroup.events").read_text().splitlines():
            if time.monotonic() > deadline:
                (cgroup / "cgroup.freeze").write_text("0")
                return False
            time.sleep(_POLL_S)
    except OSError:
        return False
    return True
