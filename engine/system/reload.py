"""Publish an event after a reload of the settings."""

from __future__ import annotations

import msgspec

from engine.settings import Settings
from engine.system.env import SystemEnv


async def publish_reload(env: SystemEnv) -> None:
    """Publish the `daemon` `reload` event, with the host name and the current settings."""
    host = await env.host.info()
    attributes = {"name": env.host.hostname(), **_to_attributes(env.settings.current)}
    env.events.publish("daemon", "reload", host.engine_id, attributes)


def _to_attributes(settings: Settings) -> dict[str, str]:
    """Return the settings in Docker's format: numbers and booleans as text, lists as JSON."""
    return {
        "debug": str(settings.debug).lower(),
        "labels": _to_json(settings.labels),
        "live-restore": str(settings.live_restore).lower(),
        "insecure-registries": _to_json(settings.insecure_registries),
        "registry-mirrors": _to_json(settings.registry_mirrors),
        "max-concurrent-downloads": str(settings.max_concurrent_downloads),
        "max-concurrent-uploads": str(settings.max_concurrent_uploads),
        "max-download-attempts": str(settings.max_download_attempts),
        "default-runtime": settings.default_runtime,
        "runtimes": " ".join(sorted(settings.runtimes)),
        "default-shm-size": str(settings.default_shm_size),
        "default-ipc-mode": settings.default_ipc_mode,
        "shutdown-timeout": str(settings.shutdown_timeout_s),
    }


def _to_json(values: tuple[str, ...]) -> str:
    return msgspec.json.encode(values).decode()
