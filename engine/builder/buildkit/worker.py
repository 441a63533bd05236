"""Describe this daemon as a BuildKit worker. Clients detect features from the worker record."""

from __future__ import annotations

from engine.builder.env import BuildEnv
from engine.builder.executor.emulation import list_supported_platforms
from protos.buildkit.control_pb2 import BuildkitVersion, WorkerRecord
from protos.buildkit.operations_pb2 import Platform

# The supported version of the Dockerfile syntax.
_DOCKERFILE_VERSION = "1.26"
_LABEL_PREFIX = "org.mobyproject.buildkit.worker."


async def describe_worker(env: BuildEnv) -> WorkerRecord:
    """Return the record of the only worker.

    The `snapshotter` label tells clients that image archives and the cache can be exported, and
    that this daemon pushes images itself.
    """
    labels = {f"{_LABEL_PREFIX}executor": "runc", f"{_LABEL_PREFIX}snapshotter": "overlayfs"}
    if gateway := env.host_gateway:
        labels[f"{_LABEL_PREFIX}moby.host-gateway-ip"] = gateway
    platforms = [
        Platform(Architecture=platform.architecture, OS=platform.os, Variant=platform.variant)
        for platform in await list_supported_platforms(env)
    ]
    return WorkerRecord(
        ID="skep", Labels=labels, platforms=platforms, BuildkitVersion=get_builder_version(env)
    )


def get_builder_version(env: BuildEnv) -> BuildkitVersion:
    """Return the builder's name and version."""
    return BuildkitVersion(
        package="skep", version=f"v{env.version}", dockerfileVersion=_DOCKERFILE_VERSION
    )
