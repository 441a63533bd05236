"""Main function of the daemon, which runs the engine, the API server and the swarm agent."""

from __future__ import annotations

import asyncio
import gc
import signal
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import structlog
from starlette.types import ASGIApp

from agent import swarm_wiring
from agent.access.audit import NodeAudit
from agent.access.audit_states import describe_object
from agent.access.replica import AccessReplica
from agent.access.targets import find_owner
from agent.api_port.listener import PortListener
from agent.kept_logs.keeper import TaskLogKeeper
from agent.startup.config import ConfigReader, DaemonConfig, apply_reload
from agent.startup.log_setup import configure_daemon_logging, log_config_warnings
from agent.startup.origin import write_origin
from agent.startup.ownership import write_pid_file
from agent.startup.systemd import notify, notify_reloading, should_stop_containers
from agent.swarm.address_watcher import watch_addresses
from agent.swarm.clones import follow_refusals
from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.env import SwarmEnv
from agent.swarm.resume import resume
from engine.containers.restore import wait_for_autostart
from engine.containers.scope_bridges import assign_bridges
from engine.settings import LiveSettings, Settings
from engine.system.env import SystemEnv
from engine.system.info import publish_reload
from engine.wiring import Engine, start
from skep.api.access.control import AccessControl
from skep.api.errors import SkepError
from skep.api.http.app import Api, build_default_headers
from skep.api.http.enforcer import PolicyEnforcer
from skep.api.http.listeners import Listener, listen, socket_paths
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import TlsSource
from skep.api.plugins.authorization.chain import PluginGate
from skep.dashboard.hosted.app import HostedDashboard
from skep.process.clock import SystemClock
from skep.process.supervisor import Loop, Loops
from skep.process.tasks import cancel, wait_first
from skep.process.thread_pool import OverflowThreadPool
from skep.process.version import installed_version
from skep.registry import config_file

log = structlog.get_logger(__name__)

_STREAM_GRACE_S = 1.0
# How long the engine may take to stop, beyond the containers' own timeouts.
_ENGINE_GRACE_S = 30.0


@contextmanager
def open_listeners(config: DaemonConfig) -> Iterator[tuple[DaemonConfig, list[Listener]]]:
    """Write the pid file and listen; yield the listeners and a configuration with their paths."""
    with write_pid_file(config.pidfile):
        write_origin(config.settings.data_root, config.origin)
        listeners = listen(config.addresses, config.access)
        _warn_if_clients_unverified(config, listeners)
        settings = replace(config.settings, api_sockets=socket_paths(listeners))
        try:
            yield replace(config, settings=settings), listeners
        finally:
            for listener in listeners:
                listener.socket.close()
                listener.unlink()


def _warn_if_clients_unverified(config: DaemonConfig, listeners: Iterable[Listener]) -> None:
    """Log a warning if a TLS listener accepts clients without a certificate."""
    tls = config.access.tls
    if tls is not None and not tls.verify and any(listener.tls for listener in listeners):
        log.warning(
            "daemon.clients_not_verified",
            reason="any client of the TCP port has root access without a certificate",
        )


async def _load_swarm_settings(swarm: swarm_wiring.SwarmWiring, engine: Engine) -> None:
    await swarm.load(engine.records)
    await _follow_policy(engine, swarm.access)


async def _follow_policy(engine: Engine, access: AccessReplica) -> None:
    """Give the engine the node's copy of the access policy, and its later changes."""
    engine.containers.scopes.set_source(access)
    # Mark the bridges of earlier releases by the stored policy, before a newer one arrives.
    await assign_bridges(engine.containers)
    access.on_policy_change.append(partial(assign_bridges, engine.containers))


async def serve(
    config: DaemonConfig,
    read_config: ConfigReader,
    listeners: list[Listener],
    swarm: swarm_wiring.SwarmWiring,
    end_prestart: Callable[[], Awaitable[None]],
) -> None:
    """Serve until a signal or a failure. `end_prestart` stops a manager that was not launched."""
    signals = _queue_signals()
    live_settings = LiveSettings(config.settings, config.origin.compatibility_level)
    metrics_listeners = swarm_wiring.open_metrics_listeners(config)
    thread_watcher = _install_thread_pool(swarm)
    await _write_registry_settings(config.settings)
    log_keeper = TaskLogKeeper(live_settings, SystemClock())
    has_moved = await swarm_wiring.has_moved(config)
    engine = await start(live_settings, swarm.view, log_keeper, may_be_clone=has_moved)
    await _load_swarm_settings(swarm, engine)
    audit = NodeAudit(
        config.settings, swarm.access, partial(find_owner, engine), partial(describe_object, engine)
    )
    app = _create_app(swarm, engine, audit)
    swarm_wiring.install_networks(swarm, app, engine)
    engine.install(app)
    swarm_env = swarm_wiring.install(swarm, app, engine, log_keeper)
    app.add_forwarder(  # forwarders run in reverse order of registration
        lambda inner: PluginGate(
            inner, lambda: live_settings.current.authorization_plugins, app.access, swarm.access
        )
    )
    engine.plugins.subscribe(partial(_sync_node_description, swarm))
    await resume(swarm_env)
    prestart = asyncio.create_task(_end_prestart_when_resumed(swarm, end_prestart))
    watchers = _watch_machine(swarm, swarm_env)
    _check_former_swarm(swarm, engine)
    log_retention = _supervise(swarm, "log retention", log_keeper.run)
    await wait_for_autostart(engine.containers, swarm.membership.wait_for_networks)
    headers = build_default_headers(installed_version())
    server = ApiServer(
        _add_dashboard(swarm, app) if config.has_dashboard else app, listeners, headers
    )
    metrics_server = swarm_wiring.create_metrics_server(
        swarm, engine, metrics_listeners, app.access
    )
    _freeze_heap()
    await server.start(swarm.access.get_authority)
    api_port = _start_api_port(swarm, app, headers)
    audit.start_shipping(engine.containers.log_delivery, engine.containers.clock)
    await metrics_server.start()
    _announce_ready(config)
    engine.containers.trust.preload()
    while (event := await _wait_for_event(signals, swarm)) == signal.SIGHUP:
        await _reload(live_settings, read_config, engine.system, server.tls)
        engine.containers.trust.preload()
        _sync_node_description(swarm)
        log_keeper.request_trim()
    notify("STOPPING=1")
    await _prepare_stop(swarm, live_settings)
    await metrics_server.stop(_STREAM_GRACE_S)
    await cancel(api_port)
    await server.stop(_STREAM_GRACE_S)
    await audit.close()
    await cancel(prestart, watchers, log_retention, thread_watcher)
    await swarm.stop(keep_tasks_running=live_settings.current.live_restore)
    await _stop_engine(engine, live_settings)
    log.info("daemon.stopped")
    if isinstance(event, SkepError):
        raise event  # systemd starts a daemon again only after a failure


async def _end_prestart_when_resumed(
    swarm: swarm_wiring.SwarmWiring, end_prestart: Callable[[], Awaitable[None]]
) -> None:
    await swarm.membership.wait_for_status()
    await end_prestart()


async def _prepare_stop(swarm: swarm_wiring.SwarmWiring, settings: LiveSettings) -> None:
    """Decide whether the containers stop too, and prepare that while the API still serves."""
    if await should_stop_containers(settings.current.exec_root):
        settings.current = replace(settings.current, live_restore=False)
    log.info("daemon.stopping", containers_stop=not settings.current.live_restore)
    if not settings.current.live_restore and swarm.membership.node is not None:
        await swarm.membership.node.prepare_shutdown()


async def _wait_for_event(
    signals: asyncio.Queue[signal.Signals], swarm: swarm_wiring.SwarmWiring
) -> signal.Signals | SkepError:
    return await wait_first(signals.get(), swarm.membership.wait_for_failure())


def _announce_ready(config: DaemonConfig) -> None:
    log.info("daemon.ready", hosts=[str(address) for address in config.addresses])
    notify("READY=1")


def _freeze_heap() -> None:
    """Let the garbage collector skip the objects created at startup, which live until exit."""
    gc.collect()
    gc.freeze()


def _queue_signals() -> asyncio.Queue[signal.Signals]:
    signals: asyncio.Queue[signal.Signals] = asyncio.Queue()
    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        loop.add_signal_handler(signal_number, signals.put_nowait, signal_number)
    return signals


def _supervise(swarm: swarm_wiring.SwarmWiring, name: str, loop: Loop) -> asyncio.Task[None]:
    return asyncio.create_task(swarm.supervisor.run({name: loop}))


def _watch_machine(swarm: swarm_wiring.SwarmWiring, env: SwarmEnv) -> asyncio.Task[None]:
    loops: Loops = {
        "address check": partial(watch_addresses, env),
        "clone reports": partial(follow_refusals, env),
    }
    return asyncio.create_task(swarm.supervisor.run(loops))


def _install_thread_pool(swarm: swarm_wiring.SwarmWiring) -> asyncio.Task[None]:
    threads = OverflowThreadPool()
    asyncio.get_running_loop().set_default_executor(threads)
    return _supervise(swarm, "thread pool", partial(threads.watch, SystemClock()))


def _start_api_port(
    swarm: swarm_wiring.SwarmWiring, app: Api, headers: list[tuple[bytes, bytes]]
) -> asyncio.Task[None]:
    """Start serving the TLS port that the cluster manages, whenever it has one."""
    add_dashboard = partial(_add_dashboard, swarm)
    listener = PortListener(app, add_dashboard, headers, swarm.access.get_authority)
    return _supervise(swarm, "TLS port", partial(swarm.api_port.run, listener))


def _check_former_swarm(swarm: swarm_wiring.SwarmWiring, engine: Engine) -> None:
    """Keep the policies of a swarm whose directory is missing, until the node leaves or joins."""
    if swarm.membership.status.in_swarm:
        return
    swarm.api_port.set_order(None)
    if engine.containers.trust.has_swarm_policy or swarm.access.get_policy() is not None:
        swarm.membership.error = (
            "the folder swarm is missing in the data root, but the swarm's policies still apply: "
            "put it back and restart the daemon. A join or a leave ends them"
        )


def _sync_node_description(swarm: swarm_wiring.SwarmWiring) -> None:
    """Send the node's description to the managers if it has changed."""
    if swarm.membership.node is not None:
        swarm.membership.node.check_description()


def _create_app(swarm: swarm_wiring.SwarmWiring, engine: Engine, audit: NodeAudit) -> Api:
    """Create the API application with access control and auditing, but no routes yet."""
    enforcer = PolicyEnforcer(swarm.access, partial(find_owner, engine))
    swarm.access.on_change.append(enforcer.end_revoked_streams)
    app = Api(AccessControl(enforcer, audit.recorder))
    app.state.audit = audit
    app.state.enforcer = enforcer
    return app


def _add_dashboard(swarm: swarm_wiring.SwarmWiring, app: ASGIApp) -> ASGIApp:
    """Wrap the API with the dashboard."""

    def is_manager() -> bool:
        status = swarm.membership.status  # `role` is None until the certificate is loaded
        return status.is_manager or (status.in_swarm and status.role is None)

    return HostedDashboard(
        app,
        has_policy=lambda: swarm.access.get_policy() is not None,
        is_locked=lambda: swarm.membership.status.manager is ManagerPhase.LOCKED,
        is_manager=is_manager,
    )


async def _stop_engine(engine: Engine, live_settings: LiveSettings) -> None:
    timeout_s = live_settings.current.shutdown_timeout_s
    total_timeout_s = None if timeout_s < 0 else timeout_s + _ENGINE_GRACE_S
    try:
        async with asyncio.timeout(total_timeout_s):
            await engine.stop()
    except TimeoutError:
        log.warning("daemon.stop_timed_out", timeout_s=total_timeout_s)


async def _reload(
    live_settings: LiveSettings, read_config: ConfigReader, env: SystemEnv, tls: TlsSource | None
) -> None:
    """Apply the reloadable settings; if the new configuration is invalid, keep the current one."""
    notify_reloading()
    try:
        new_config = await asyncio.to_thread(read_config)
    except SkepError as error:
        log.error("daemon.reload_failed", error=error.message)  # noqa: TRY400 - the message says it all
    else:
        live_settings.current = apply_reload(live_settings.current, new_config.settings)
        configure_daemon_logging(new_config, live_settings.current.exec_root)
        log_config_warnings(new_config)
        if tls is not None:
            tls.request_reload(new_config.access.tls)
        await _write_registry_settings(live_settings.current)
        log.info("daemon.reloaded")
        await publish_reload(env)
    notify("READY=1")


async def _write_registry_settings(settings: Settings) -> None:
    """Write the registry settings for the manager, which verifies service images."""
    path = settings.exec_root / config_file.FILE_NAME
    try:
        await asyncio.to_thread(config_file.write_registry_config, path, settings)
    except OSError as error:
        log.warning("daemon.registry_settings_not_shared", path=str(path), error=error.strerror)
