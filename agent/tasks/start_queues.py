"""Limit how many containers a node creates or starts concurrently.

Each combination of plugins has its own queue, so a hanging plugin delays only its own tasks.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from typing import Final
from weakref import WeakValueDictionary

from engine.containers.env import ContainersEnv
from engine.core.volume import DRIVER
from engine.logs.core.log_options import is_plugin_driver
from skep.api.types.containers import HostConfig, Mount

MAX_CONCURRENT_STARTS: Final = 8
"""The limit of each queue. More simultaneous starts would only compete for the CPUs."""
_ANY_VOLUME_PLUGIN: Final = "*"


class StartQueues:
    """The semaphores that tasks hold while the engine creates or starts their containers."""

    def __init__(self, env: ContainersEnv) -> None:
        self._env = env
        self._queues = WeakValueDictionary[frozenset[str], asyncio.Semaphore]()

    def choose(self, host_config: HostConfig, networks: Iterable[str] = ()) -> asyncio.Semaphore:
        """Return the semaphore for a task's container, which will join `networks`."""
        plugins = frozenset(self._list_plugins(host_config, networks))
        return self._queues.setdefault(plugins, asyncio.Semaphore(MAX_CONCURRENT_STARTS))

    def _list_plugins(self, host_config: HostConfig, networks: Iterable[str]) -> Iterator[str]:
        if is_plugin_driver(host_config.LogConfig.Type):
            yield host_config.LogConfig.Type
        for mount in host_config.Mounts or ():
            if mount.Type == "volume" and (driver := self._get_volume_driver(mount)) != DRIVER:
                yield driver
        for network in filter(None, map(self._env.networks.store.find, networks)):
            if network.is_remote:
                yield network.driver
            if network.ipam_driver:
                yield network.ipam_driver

    def _get_volume_driver(self, mount: Mount) -> str:
        if mount.Source and (volume := self._env.volumes.store.find(mount.Source)):
            return volume.driver
        options = mount.VolumeOptions
        if options and options.DriverConfig and options.DriverConfig.Name:
            return options.DriverConfig.Name
        # The engine queries every plugin for an unknown volume name.
        return _ANY_VOLUME_PLUGIN if mount.Source else DRIVER
