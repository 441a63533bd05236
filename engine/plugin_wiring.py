"""Wire up the dependencies of managed plugins."""

from __future__ import annotations

from dataclasses import replace
from functools import partial

from engine.containers.cgroups import resolve_cgroups_path
from engine.containers.env import ContainersEnv
from engine.plugins.catalog import PluginCatalog
from engine.plugins.disk import PluginDisk
from engine.plugins.env import PluginsEnv
from engine.plugins.runner import ConmonPluginRunner
from engine.plugins.store import PluginStore
from engine.runtime.adapters.bundles import BundleDirectories
from engine.runtime.adapters.conmon import Conmon
from engine.runtime.adapters.runc import Runc
from engine.settings import LiveSettings, container_root_ids
from skep.api.plugins.discovery import PluginDirectories
from skep.api.types.containers import HostConfig


def create_plugins_env(containers: ContainersEnv, catalog: PluginCatalog) -> PluginsEnv:
    """Build the environment for managed plugins. The caller must restore their state."""
    current = containers.settings.current
    disk = PluginDisk(current.data_root, current.exec_root, container_root_ids(current))
    # Use a separate exec root, or restoring containers would remove the plugins as leftovers.
    private = LiveSettings(replace(current, exec_root=disk.run_directory))
    runner = ConmonPluginRunner(
        settings=containers.settings,
        disk=disk,
        monitor=Conmon(private),
        runtime=Runc(private),
        bundles=BundleDirectories(private),
        kernel=containers.kernel,
        resolve_cgroups_path=partial(
            resolve_cgroups_path, containers, HostConfig(), may_use_systemd=False
        ),
    )
    return PluginsEnv(
        settings=containers.settings,
        store=PluginStore(disk, PluginDirectories(exec_root=current.exec_root)),
        disk=disk,
        runner=runner,
        registry=containers.images.registry,
        platform=containers.images.platform,
        events=containers.events,
        clock=containers.clock,
        check_trust=containers.trust.check_plugin,
        list_consumers=catalog.list_consumers,
        notify=catalog.notify,
    )
