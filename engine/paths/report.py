"""Let other parts of the daemon query which tunnel paths to other nodes are broken."""

from __future__ import annotations

from engine.overlay.env import OverlayEnv
from skep.api.types.monitoring.node_health import BrokenPath


def list_broken_paths(env: OverlayEnv) -> tuple[BrokenPath, ...]:
    """Return the paths that have been failing probes for several seconds, in a stable order."""
    return env.state.broken_paths


def list_silent_nodes(env: OverlayEnv) -> set[str]:
    """Return the ids of the peers that answer no probe now, however briefly."""
    return env.state.silent_node_ids


async def probe_paths(env: OverlayEnv) -> tuple[BrokenPath, ...]:
    """Probe all paths now, with small and full-sized packets, and return the broken paths.

    This takes half a second if all paths respond, and a few seconds otherwise.
    """
    if env.state.probe_paths is not None:
        await env.state.probe_paths()
    return env.state.broken_paths
