"""Run a plugin service's task: reconcile the node's plugin with the service's spec.

The plugin belongs to the service, not to one task: it keeps running when a task is shut down, so
that a drained node can still unmount its volumes. The plugin is removed when the service's last
task on the node is removed.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress

import structlog
from msgspec.structs import replace

from agent.tasks.controller import TaskFailed
from engine.plugins.core.config import check_privileges
from engine.plugins.core.record import PluginRecord
from engine.plugins.distribution import resolve_plugin
from engine.plugins.env import PluginsEnv
from engine.plugins.install import choose_name, install, upgrade
from engine.plugins.operations import check_unused, configure, disable, enable, remove
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Conflict, SkepError
from skep.api.references import parse_normalized
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.plugins import PluginPrivilege
from skep.api.types.registry import AuthConfig
from skep.api.types.tasks import PluginSpec
from skep.process.tasks import run_to_completion
from skep.registry.core.digest import digest_of
from skep.registry.credentials import parse_credentials

log = structlog.get_logger(__name__)


class PluginTasks:
    """State shared by the plugin controllers: each task's service id, and a lock per plugin."""

    def __init__(self, load_env: Callable[[], Awaitable[PluginsEnv]]) -> None:
        self.load_env = load_env
        self.service_ids: dict[str, str] = {}
        self.locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    def add(self, task: AssignedTask) -> PluginController:
        """Register a task, and return its controller."""
        self.service_ids[task.ID] = task.ServiceID
        return PluginController(self, task)


class PluginController:
    """Implements `RuntimeController`."""

    container_id = None
    was_stopped_with_node = False

    def __init__(self, tasks: PluginTasks, task: AssignedTask) -> None:
        assert task.Spec.PluginSpec is not None
        self._tasks = tasks
        self._task = task
        self._spec = task.Spec.PluginSpec

    @property
    def _name(self) -> str:
        return choose_name(self._spec.remote, self._spec.name)

    def inspect(self) -> None:
        """Return None: the task has no container."""

    def list_unnamed_volumes(self) -> list[str]:
        """Return an empty list: the task has no container."""
        return []

    async def prepare(self) -> None:
        """Install the plugin if it is missing. Upgrades are deferred until the task starts."""
        env = await self._tasks.load_env()
        async with self._tasks.locks[self._name]:
            await self._ensure_installed(env)

    async def start(self) -> None:
        """Apply the spec to the plugin, and remove plugins installed under previous names."""
        env = await self._tasks.load_env()
        async with self._tasks.locks[self._name]:
            record = await self._ensure_installed(env)
            await reconcile(env, record, self._spec, parse_credentials(self._task.RegistryAuth))
        await self._remove_plugins(env, lambda other: other.id != record.id)

    async def wait(self, on_unhealthy: Callable[[], Awaitable[None]]) -> None:
        """Raise TaskFailed once a user removes, enables or disables the plugin."""
        env, name = await self._tasks.load_env(), self._name
        while True:
            async with self._tasks.locks[name]:  # the next task may be upgrading the plugin
                record = env.store.find(name)
            if record is None:
                raise TaskFailed(f"the plugin {name} was removed")
            if record.is_enabled == self._spec.disabled:
                state = "enabled" if record.is_enabled else "disabled"
                raise TaskFailed(f"the plugin {name} was {state}")
            with closing(env.events.subscribe(UNRESTRICTED)) as subscription:
                await subscription.next()

    async def shut_down(self) -> None:
        """Leave the plugin as it is."""

    async def remove_files(self) -> None:
        """Do nothing: the task has no files."""

    async def remove(self, *, keeps_volumes: bool = False) -> None:
        """Remove the plugin, unless the service has another task on this node."""
        service_ids = self._tasks.service_ids
        service_ids.pop(self._task.ID, None)
        env = await self._tasks.load_env()
        await self._remove_plugins(env, lambda _: self._task.ServiceID not in service_ids.values())

    async def _ensure_installed(self, env: PluginsEnv) -> PluginRecord:
        spec, service_id = self._spec, self._task.ServiceID
        if env.store.find(self._name) is None:
            auth = parse_credentials(self._task.RegistryAuth)
            privileges = list_granted_privileges(spec)
            return await install(
                env,
                spec.remote,
                spec.name,
                privileges,
                auth,
                service_id=service_id,
                variables=spec.env,
            )
        async with env.store.lock(self._name) as record:
            if record.service_id == service_id:
                return record
            if not record.service_id or record.service_id in self._tasks.service_ids.values():
                owner = f"the service {record.service_id}" if record.service_id else "a user"
                raise Conflict(f"plugin already exists: {record.name}, which {owner} has installed")
            # Adopt the plugin: a removed service left it behind because it was in use.
            adopted = replace(record, service_id=service_id)
            await run_to_completion(env.store.put(adopted))
            return adopted

    async def _remove_plugins(
        self, env: PluginsEnv, is_obsolete: Callable[[PluginRecord], bool]
    ) -> None:
        """Remove the service's obsolete plugins, except those that are in use."""
        service_id = self._task.ServiceID
        for name in [record.name for record in env.store.all() if record.service_id == service_id]:
            async with self._tasks.locks[name]:
                record = env.store.find(name)
                if record is None or record.service_id != service_id or not is_obsolete(record):
                    continue
                try:
                    check_unused(env, record, force=False)
                except Conflict as error:
                    log.warning("task.plugin_kept", plugin=name, reason=error.message)
                else:
                    await remove(env, record.id, force=True)


def list_granted_privileges(spec: PluginSpec) -> list[PluginPrivilege]:
    """Convert the privileges in a plugin spec to the engine's `PluginPrivilege` type."""
    return [PluginPrivilege(p.name, p.description, p.value) for p in spec.privileges]


async def reconcile(
    env: PluginsEnv, record: PluginRecord, spec: PluginSpec, auth: AuthConfig | None
) -> None:
    """Upgrade, configure, and enable or disable a plugin.

    Restarting a plugin breaks its mounts, so it is restarted only if its image or its environment
    variables have changed.
    """
    is_outdated = await _is_outdated(env, record, spec, auth)
    if is_outdated or record.variables != tuple(spec.env):
        try:
            await _set_enabled(env, record, is_enabled=False, force=True)
            if is_outdated:
                await upgrade(env, record.id, spec.remote, list_granted_privileges(spec), auth)
            await configure(env, record.id, variables=spec.env)
        except BaseException:
            with suppress(SkepError):  # do not mask the original error
                await run_to_completion(_set_enabled(env, record, is_enabled=record.is_enabled))
            raise
    await _set_enabled(env, record, is_enabled=not spec.disabled)


async def _is_outdated(
    env: PluginsEnv, record: PluginRecord, spec: PluginSpec, auth: AuthConfig | None
) -> bool:
    """Return whether the registry has a different version; check privileges and trust first."""
    privileges = list_granted_privileges(spec)
    try:
        plugin = await resolve_plugin(env, spec.remote, auth)
    except SkepError as error:
        if record.content.reference != str(parse_normalized(spec.remote).with_default_tag()):
            raise
        log.warning("task.plugin_not_refreshed", plugin=record.name, error=error.message)
        check_privileges(record.config, privileges)
        return False
    check_privileges(plugin.config, privileges)
    if digest_of(plugin.manifest_document) == record.content.manifest_digest:
        return False
    await env.check_trust(plugin.reference, plugin.digest, auth)
    return True


async def _set_enabled(
    env: PluginsEnv, record: PluginRecord, *, is_enabled: bool, force: bool = False
) -> None:
    if env.store.resolve(record.id).is_enabled != is_enabled:
        await (enable(env, record.id) if is_enabled else disable(env, record.id, force=force))
