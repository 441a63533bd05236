"""The worker that this daemon is to BuildKit's clients: they decide by it what to ask for."""

from __future__ import annotations

from engine.builder.env import BuildEnv
from engine.builder.executor.emulation import list_supported_platforms
from protos.buildkit.control_pb2 import BuildkitVersion, WorkerRecord
from protos.buildkit.operations_pb2 import Platform

# The syntax that Dockerfiles may have.
_DOCKERFILE = "1.26"
_LABELS = "org.mobyproject.buildkit.worker."


async def worker(env: BuildEnv) -> WorkerRecord:
    """Return the one worker, as clients list it.

    By the label `snapshotter` clients know that image archives and the cache can be exported, and
    that this daemon pushes by itself.
    """
    labels = {f"{_LABELS}executor": "runc", f"{_LABELS}snapshotter": "overlayfs"}
    if gateway := env.host_gateway:
        labels[f"{_LABELS}moby.host-gateway-ip"] = gateway
    platforms = [
        Platform(Architecture=each.architecture, OS=each.os, Variant=each.variant)
        for each in await list_supported_platforms(env)
    ]
    return WorkerRecord(
        ID="skep", Labels=labels, platforms=platforms, BuildkitVersion=builder_version(env)
    )


def builder_version(env: BuildEnv) -> BuildkitVersion:
    """Return which builder this is."""
    return BuildkitVersion(package="skep", version=f"v{env.version}", dockerfileVersion=_DOCKERFILE)
