"""Managed plugins with their real store and files, but without processes."""

from dataclasses import dataclass

from engine.events.bus import EventBus
from engine.plugins.catalog import PluginCatalog
from engine.plugins.core.record import PluginContent, PluginRecord
from engine.plugins.disk import PluginDisk
from engine.plugins.env import PluginsEnv
from engine.plugins.store import PluginStore
from engine.settings import LiveSettings, Settings
from skep.api.ids import new_id
from skep.api.plugins.discovery import PluginDirectories
from skep.api.types.plugins import PluginConfig, PluginInterface
from skep.process.notifier import Notifier
from skep.registry.core.manifest import OciPlatform
from tests.fakes.clock import FakeClock


def build_record(name="store:latest", directory="content-1", **config):
    interface = PluginInterface(Types=["docker.volumedriver/1.0"], Socket="plugin.sock")
    config = PluginConfig(**{"Interface": interface, "Entrypoint": ["/plugin"], **config})
    content = PluginContent(directory=directory, reference=name, manifest_digest="", config=config)
    return PluginRecord(id=new_id(), name=name, content=content)


class FakePluginRunner:
    """Implements `PluginRunner`. The sets hold names of plugins."""

    def __init__(self):
        self.running = set()
        self.hanging = set()
        self.crashing = set()
        self.starts = 0
        self.changed = Notifier()

    async def start(self, record):
        self.starts += 1
        self.running |= {record.name} - self.crashing
        self.changed.notify()

    def is_running(self, record):
        return record.name in self.running

    def is_listening(self, record):
        return record.name in self.running - self.hanging

    async def wait(self, record):
        await self.changed.wait_for(lambda: not self.is_running(record))
        return "it exited with code 1"

    async def stop(self, record):
        self.running.discard(record.name)
        self.changed.notify()


@dataclass
class PluginHost:
    """The plugins of one daemon."""

    catalog: PluginCatalog
    env: PluginsEnv

    async def add(self, name="store:latest", **config):
        await self.catalog.load_env()
        staged = self.env.disk.create_staging()
        record = build_record(name, staged.name, **config)
        await self.env.store.add(record, staged)
        return record


async def start_plugin_host(root, runner=None, clock=None):
    """Start as a daemon does. With the same arguments, a second call is a restart."""
    clock = clock or FakeClock()
    directories = PluginDirectories(root, (), root / "exec")
    catalog = PluginCatalog(root / "exec", directories)
    disk = PluginDisk(root, root / "exec")
    env = PluginsEnv(
        settings=LiveSettings(Settings()),
        store=PluginStore(disk, directories),
        disk=disk,
        runner=runner or FakePluginRunner(),
        registry=None,
        platform=OciPlatform(),
        events=EventBus(clock),
        clock=clock,
        check_trust=None,
        list_consumers=catalog.list_consumers,
        notify=catalog.notify,
    )
    await catalog.restore(root, lambda: env)
    return PluginHost(catalog, env)
