"""Startup sequence of the manager: open the health port, unlock, load the state, serve the API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack

from msgspec import Struct
from starlette.types import ASGIApp

from manager.lifecycle.components import ManagerComponents
from manager.lifecycle.gc_tuning import tuned_gc
from manager.server.listeners import (
    SwitchableApp,
    listen_on_health_port,
    listen_on_socket,
    serve_http,
)
from manager.standalone import bootstrap as standalone_bootstrap
from manager.standalone.api import DockerApiApp, HealthOnlyApp, create_bootstrap_app
from manager.startup.autolock import Unlocker, unlock_from_file
from manager.startup.options import InitConfig, ManagerOptions
from manager.state.directory import StateDirectory
from manager.unlock.auto_unlock import AutoUnlock
from skep.api.access.control import AccessControl
from skep.api.http.listeners import ListenerAccess, listen
from skep.api.http.server_tls import GetAuthority
from skep.dashboard.hosted.app import HostedDashboard
from skep.process.clock import Clock
from skep.process.tasks import wait_first


class ReadyNotice(Struct, frozen=True):
    """Reported to the parent process once the API socket accepts requests."""

    node_id: str
    is_locked: bool


OpenManager = Callable[[ManagerOptions, InitConfig], Awaitable[ManagerComponents]]
"""Creates or opens the on-disk state and wires the components, once the manager is unlocked."""


async def run_process(
    options: ManagerOptions,
    init_config: InitConfig,
    *,
    state: StateDirectory,
    clock: Clock,
    open_manager: OpenManager,
    on_ready: Callable[[ReadyNotice], None],
    stop: asyncio.Event,
    access: AccessControl,
    get_authority: GetAuthority,
    auto_unlock: AutoUnlock | None,
    on_unlock_attempt: Callable[[str], None],
) -> None:
    """Run a manager until `stop` is set; call `on_ready` once its socket accepts requests.

    If the manager is still locked at that point, `on_unlock_attempt` is called with the error of
    each failed `auto_unlock` attempt, and with "" once the manager is unlocked and serving.
    Errors:  SkepError if it cannot start, after removing everything it created; LogFailed and
             others if it cannot continue; RemovedFromCluster.
    """
    unlocker = Unlocker(state.keys, access)
    api = SwitchableApp(create_bootstrap_app(access) if options.health else unlocker.app)
    async with AsyncExitStack() as stack:
        stack.callback(state.roll_back)
        # The health port opens first: liveness probes must pass while a manager waits to join.
        if options.health:
            health_port = listen_on_health_port(options.health)
            await stack.enter_async_context(serve_http(HealthOnlyApp(api), health_port))
        if options.peers:
            start_settings = await wait_first(
                _prepare_standalone(options, state, clock), _wait_stop(stop)
            )
            if start_settings is None:
                return
            options, init_config = start_settings
        is_locked = await _is_locked_after_auto_unlock(state, unlocker, auto_unlock)

        async def open_listeners(node_id: str) -> None:
            state.commit()
            await _start_http_servers(stack, options, api, unlocker, access, get_authority)
            on_ready(ReadyNotice(node_id, is_locked))

        # A locked manager listens before it opens its state, to receive the unlock key.
        if is_locked:
            api.app = unlocker.app
            await open_listeners((await state.identity()).node_id)
            await wait_first(
                _wait_unlocked(unlocker, options, clock),
                _wait_stop(stop),
                *([auto_unlock.unlock(unlocker.unlock, on_unlock_attempt)] if auto_unlock else []),
            )
            if stop.is_set():
                return
        manager = await open_manager(options, init_config)

        async def serve_api(app: ASGIApp) -> None:
            api.app = app
            unlocker.serving.set()
            if not is_locked:
                await open_listeners(manager.node_id)
            else:
                on_unlock_attempt("")

        with tuned_gc(manager.store):
            await manager.run(serve_api, stop)


async def _start_http_servers(
    stack: AsyncExitStack,
    options: ManagerOptions,
    api: SwitchableApp,
    unlocker: Unlocker,
    access: AccessControl,
    get_authority: GetAuthority,
) -> None:
    """Listen on the Unix socket, and serve the Docker API and the dashboard on any TCP ports."""

    def is_locked() -> bool:
        return api.app is unlocker.app

    socket = listen_on_socket(options.socket)
    await stack.enter_async_context(serve_http(api, socket, is_behind_daemon=not options.peers))
    if not options.hosts:
        return
    app: ASGIApp = DockerApiApp(api, is_locked, access)
    if options.has_dashboard:
        app = HostedDashboard(
            app, has_policy=lambda: get_authority() is not None, is_locked=is_locked
        )
    listeners = listen(options.hosts, ListenerAccess(tls=options.tls))
    await stack.enter_async_context(serve_http(app, listeners, get_authority=get_authority))


async def _prepare_standalone(
    options: ManagerOptions, state: StateDirectory, clock: Clock
) -> tuple[ManagerOptions, InitConfig] | None:
    """Choose between restart, join and init; return the options and the init config."""
    start_options = await standalone_bootstrap.choose_start_mode(options, state, clock)
    if not start_options.init:
        return start_options, InitConfig()
    return start_options, await standalone_bootstrap.load_init_config(options)


async def _is_locked_after_auto_unlock(
    state: StateDirectory, unlocker: Unlocker, auto_unlock: AutoUnlock | None
) -> bool:
    """Try to unlock the manager automatically; return whether it is still locked."""
    if not await state.is_locked():
        return False
    if auto_unlock is not None:
        await auto_unlock.try_unlock(unlocker.unlock)
    return not state.keys.is_open


async def _wait_stop(stop: asyncio.Event) -> None:
    await stop.wait()


async def _wait_unlocked(unlocker: Unlocker, options: ManagerOptions, clock: Clock) -> None:
    """Wait until the manager is unlocked, either by a client request or from the key file."""
    if options.unlock_key_file is not None:
        await wait_first(
            unlocker.unlocked.wait(),
            unlock_from_file(options.unlock_key_file, unlocker.unlock, clock),
        )
    await unlocker.unlocked.wait()
