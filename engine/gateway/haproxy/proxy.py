"""The HAProxy implementation of the gateway's `Proxy` interface.

Each route occupies a slot: a port and a set of backends. A change is first written to the slot's
file and then sent to the worker through the runtime API, so no route is lost if HAProxy restarts.
If the worker's state is unknown, it is read back and reconciled with the slots.
"""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Final

import structlog

from engine.gateway.access_log.collector import AccessLogCollector
from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.core.haproxy.backends import parse_task_id
from engine.gateway.core.haproxy.config import CHROOT, render_static_files
from engine.gateway.core.haproxy.counting import BrokenResponse
from engine.gateway.core.haproxy.counts import (
    SHOW_TABLES,
    parse_counts,
    parse_totals,
)
from engine.gateway.core.haproxy.slots import MAX_POOL_SIZE, RouteSlot, SlotPool
from engine.gateway.core.haproxy.state import ChangeScope, DesiredState
from engine.gateway.core.haproxy.validation import check_route
from engine.gateway.core.route import ProxyRoute, is_for_other_port
from engine.gateway.haproxy import files, process
from engine.gateway.haproxy.certificate_store import ProxyCertificates
from engine.gateway.haproxy.launcher import HaProxyLauncher, wait_for_exit
from engine.gateway.haproxy.probes import Prober
from engine.gateway.haproxy.reaper import DeadConnectionReaper, abort_task_connections
from engine.gateway.haproxy.runtime_api import RuntimeApi, parse_info
from engine.gateway.haproxy.traffic_reader import TrafficReader
from engine.gateway.haproxy.watchdog import kill_when_hung
from engine.gateway.haproxy.worker import HaProxyWorker
from engine.gateway.passwords.checker import serve_password_checks
from engine.runtime.adapters import pidfd
from skep.api.errors import Internal
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from skep.process.clock import Clock
from skep.process.tasks import cancel, finish_in_thread, run_to_completion, wait_first

log = structlog.get_logger(__name__)

_RETRY_S: Final = 1
_MAX_PROBLEMS: Final = 10
_PRUNE_INTERVAL_S: Final = 60


class HaProxy:
    """Implements `Proxy`. If `cgroup` is given, HAProxy's processes run in that cgroup."""

    def __init__(
        self, directory: Path, clock: Clock, access_log: AccessLogWriter, cgroup: str = ""
    ) -> None:
        self._directory = directory
        self._clock = clock
        self._api = RuntimeApi(directory)
        self._launcher = HaProxyLauncher(directory, self._api, clock, cgroup)
        self._lock = asyncio.Lock()
        self._host = process.inspect_host()
        self._namespace = Path()
        self._watcher: asyncio.Task[None] | None = None
        self._prober = Prober(clock, self._apply_probe_result)
        self._dead_connections = DeadConnectionReaper(clock, lambda: self._worker)
        self._collector = AccessLogCollector(access_log, clock, self._count_broken_responses)
        self._traffic = TrafficReader(self._api, clock, self._collector.record_dropped)
        self._prune_at_s = 0.0
        self._reset()

    def _reset(self) -> None:
        self._pool = SlotPool()
        self._desired = DesiredState()
        self._certificates = ProxyCertificates(self._directory, self._api)
        self._dirty_slots: set[int] = set()
        self._worker: HaProxyWorker | None = None
        """None while the worker's state is unknown."""
        self._loaded_slot_count = 0
        self._loaded_default_certificate: str | None = None
        self._pending_probe_results: dict[int, dict[str, bool]] = {}
        self._problems: dict[str, str] = {}
        self._failure = ""

    async def start(self, namespace_path: str) -> None:
        """Adopt the running proxy with its routes, or start one; restart it if it dies or hangs."""
        await self.detach()
        async with self._lock:
            with _translate_errors("start"):
                self._namespace = Path(namespace_path)
                await self._launcher.prepare(self._namespace)
                self._reset()
                self._pool = SlotPool(await finish_in_thread(files.read_slots, self._directory))
                for slot in self._pool:
                    self._desired.replace(RouteSlot(number=slot.number), slot, ChangeScope())
                if is_adopted := process.is_running(self._directory):
                    self._traffic.adopt()
                try:
                    await wait_first(
                        self._synchronize(), kill_when_hung(self._directory, self._api, self._clock)
                    )
                except OSError:
                    if not is_adopted:
                        await self._launcher.kill()
                    raise
            for slot in self._pool:
                self._prober.probe(self._namespace, slot)
            self._watcher = asyncio.create_task(
                wait_first(
                    self._watch(),
                    kill_when_hung(self._directory, self._api, self._clock),
                    self._dead_connections.run(self._namespace),
                    self._collector.run(self._namespace),
                    serve_password_checks(self._directory / CHROOT, self._clock),
                )
            )

    async def apply(
        self, changes: Mapping[str, ProxyRoute | None], *, replace_all: bool = False
    ) -> None:
        """Add or update routes by key; None removes a route.

        With `replace_all`, routes that are not in `changes` are removed as well.
        """
        async with self._lock:
            if self._watcher is None:
                raise Internal("cannot configure the HTTP gateway: it is not started")
            if replace_all:
                changes = {**dict.fromkeys(self._pool.keys() | self._problems.keys()), **changes}
            with _translate_errors("configure"):
                await run_to_completion(self._apply_with_retry(changes))

    def get_route_port(self, key: str) -> int:
        """Return a route's port; 0 if it has none."""
        slot = self._pool.find(key)
        return slot.port if slot else 0

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the certificates of a service's routes."""
        routes = (slot.route for slot in self._pool if slot.route is not None)
        return [
            certificate
            for route in routes
            if route.service_id == service_id
            for certificate in route.http.certificates
        ]

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the tasks that were removed from their routes but have in-flight requests."""
        async with self._lock:
            if self._watcher is None:
                return frozenset()
            with _translate_errors("reach"):
                worker = self._worker or await self._synchronize()
                try:
                    return await worker.list_draining_tasks(self._desired)
                except (ConnectionError, FileNotFoundError):
                    return await (await self._synchronize()).list_draining_tasks(self._desired)

    async def report(self) -> GatewayReport:
        """Return any problems, and cumulative request counts for rollouts and autoscaling."""
        if self._watcher is None:
            return GatewayReport()
        try:
            info, requests, responses = await self._api.run(["show info", *SHOW_TABLES])
            pid, _ = parse_info(info)
        except OSError as error:
            return GatewayReport(problem=self._failure or f"HAProxy does not answer: {error}")
        problems = [self._failure] if self._failure else sorted(set(self._problems.values()))
        if len(problems) > _MAX_PROBLEMS:
            problems[_MAX_PROBLEMS:] = [f"and {len(problems) - _MAX_PROBLEMS} more"]
        return GatewayReport(
            instance=f"{pid}-{pidfd.start_time(pid)}",
            counts=parse_counts(requests, responses, self._desired.split_services),
            problem="; ".join(problems),
            requests=parse_totals(requests, self._desired.counted_services),
        )

    async def take_traffic(self) -> tuple[TaskTraffic, ...]:
        """Return the requests that have finished since the previous call, by service and task."""
        async with self._lock:
            # If HAProxy does not respond, `report` says so, and a later call has the requests.
            with contextlib.suppress(OSError):
                if self._worker is not None and self._clock.now_s() >= self._prune_at_s:
                    await run_to_completion(self._clear_stale_counts(self._worker))
                elif self._worker is not None:
                    await run_to_completion(self._traffic.read())
            return self._traffic.take()

    async def abort_connections(self, addresses: Collection[str]) -> None:
        """Abort all connections to these tasks, with their requests and WebSockets."""
        await abort_task_connections(self._namespace, addresses)

    async def detach(self) -> None:
        """Stop supervising the proxy, but leave it running."""
        watcher, self._watcher = self._watcher, None
        if watcher is not None:
            await cancel(watcher)
        await self._prober.stop()

    async def stop(self) -> None:
        """Stop the proxy and remove its files, including files that an earlier daemon left."""
        await self.detach()
        async with self._lock:
            with _translate_errors("stop"):
                await self._launcher.kill()
                await finish_in_thread(files.remove, self._directory)
            self._reset()

    async def _apply_with_retry(self, changes: Mapping[str, ProxyRoute | None]) -> None:
        slot_numbers = {slot.number for key in changes if (slot := self._pool.find(key))}
        try:
            await self._apply_once(changes)
        except OSError as error:
            log.warning("gateway.change_repeated", reason=str(error))
            await self._apply_once(changes)
        finally:
            # Start the protocol probes last, so that they do not slow down a large change.
            slot_numbers.update(slot.number for key in changes if (slot := self._pool.find(key)))
            for number in slot_numbers:
                self._prober.probe(self._namespace, self._pool[number])

    async def _apply_once(self, changes: Mapping[str, ProxyRoute | None]) -> None:
        with self._invalidate_worker_on_error():
            if self._worker is None:
                await self._synchronize()
            desired, scope = self._desired, ChangeScope()
            rollout_services = set(desired.split_services)
            autoscaled_services = set(desired.counted_services)
            # Apply removals first, so that new routes reuse their slots and the pool need not grow.
            for key, route in sorted(changes.items(), key=lambda change: change[1] is not None):
                slot = await self._prepare_slot(key, route)
                if slot is not None and slot != self._pool[slot.number]:
                    self._store_slot(slot, scope)
                    await asyncio.sleep(0)  # yield, since there may be thousands of routes
            if scope.backends:
                await self._load(scope)
            if self._worker is not None and (
                rollout_services - desired.split_services.keys()
                or autoscaled_services - desired.counted_services.keys()
            ):
                await self._clear_stale_counts(self._worker)

    async def _prepare_slot(self, key: str, route: ProxyRoute | None) -> RouteSlot | None:
        """Load a route's certificates and return its updated slot; None if it has no slot."""
        slot = self._pool.find(key)
        is_unchanged = slot is not None and slot.route == route
        self._problems.pop(key, None)
        if route is not None and not is_unchanged:
            try:
                check_route(route)
            except ValueError as error:
                self._record_problem(key, route, f"its route is not served: {error}")
                route = None
        if route is None:
            return slot and self._pool.without_route(slot)
        if (slot := slot or self._pool.find_free(key)) is None:
            self._record_problem(key, route, f"a node serves at most {MAX_POOL_SIZE} routes")
            return None
        if is_for_other_port(slot.route, route):
            slot = self._pool.with_new_serial(slot)
        accepted, problem = await self._certificates.load(route.http.certificates)
        if problem:
            self._record_problem(key, route, problem)
        return slot.with_route(route, accepted)

    def _record_problem(self, key: str, route: ProxyRoute, problem: str) -> None:
        self._problems[key] = f"service {route.service_id[:80]}: {problem}"

    def _store_slot(self, slot: RouteSlot, scope: ChangeScope) -> None:
        self._desired.replace(self._pool[slot.number], slot, scope)
        self._pool.put(slot)
        self._dirty_slots.add(slot.number)

    async def _apply_probe_result(self, slot_number: int, task_id: str, speaks_http1: bool) -> None:
        """Apply a probe result. Results that arrive while the lock is held are batched."""
        self._pending_probe_results.setdefault(slot_number, {})[task_id] = speaks_http1
        async with self._lock:
            pending, self._pending_probe_results = self._pending_probe_results, {}
            scope = ChangeScope()
            for number, results in pending.items():
                self._store_slot(self._pool[number].with_probes(results), scope)
            if pending:
                with _translate_errors("configure"), self._invalidate_worker_on_error():
                    await run_to_completion(self._load(scope))

    async def _load(self, scope: ChangeScope) -> None:
        """Write the changed slot files, then update the running worker."""
        if (
            self._worker is None
            or self._loaded_slot_count != len(self._pool)
            or self._loaded_default_certificate != self._desired.default_certificate
        ):
            await self._synchronize()
            return
        await self._write_slots()
        await self._worker.update(self._desired, scope, self._clock.now_s())
        self._dead_connections.notify_routes_changed()
        await self._certificates.prune(self._desired.certificates.keys())

    async def _write_slots(self) -> None:
        slots = [self._pool[number] for number in self._dirty_slots]
        await finish_in_thread(files.write_slots, self._directory, slots)
        self._dirty_slots.clear()

    async def _count_broken_responses(self, counts: Mapping[BrokenResponse, int]) -> None:
        """Count broken responses as errors, unless their tasks have left the routes to stop."""
        routes = (slot.route for slot in self._pool if slot.route is not None)
        task_ids = {id_ for r in routes if r.http.counts_broken_responses for id_ in r.tasks}
        errors = {
            response.row: count
            for response, count in counts.items()
            if parse_task_id(response.server) in task_ids
        }
        if errors:
            async with self._lock:
                with contextlib.suppress(OSError):  # a worker that has died has lost all counts
                    await self._traffic.add_errors(errors)

    async def _clear_stale_counts(self, worker: HaProxyWorker) -> None:
        self._prune_at_s = self._clock.now_s() + _PRUNE_INTERVAL_S
        services = {slot.route.service_id for slot in self._pool if slot.route is not None}
        await self._traffic.prune(self._desired, worker, services)

    async def _synchronize(self) -> HaProxyWorker:
        """Start or reload HAProxy as needed, then read and reconcile its worker's state."""
        self._worker = None
        certificate = self._desired.default_certificate
        static_files, config_hash = render_static_files(self._host, len(self._pool), certificate)
        self._dirty_slots.update(range(self._loaded_slot_count, len(self._pool)))
        await self._write_slots()
        await finish_in_thread(files.write, self._directory, static_files)
        await self._launcher.wait_for_worker()
        _, loaded_hash = parse_info((await self._api.run(["show info"]))[0])
        if loaded_hash != config_hash:
            log.info("gateway.reloading", slots=len(self._pool))
            await finish_in_thread(process.assemble_config, self._directory)
            with contextlib.suppress(ConnectionError):
                await self._traffic.read()  # a worker empties its tables when it is replaced
            with contextlib.suppress(ConnectionError):
                await self._api.reload()
            await self._launcher.wait_for_worker(config_hash)
        worker = await HaProxyWorker.inspect(self._api, self._clock.now_s())
        await self._certificates.synchronize(self._pool)
        await worker.update(self._desired, None, self._clock.now_s())
        await self._certificates.prune(self._desired.certificates.keys())
        await self._clear_stale_counts(worker)
        self._worker, self._loaded_slot_count, self._failure = worker, len(self._pool), ""
        self._loaded_default_certificate = certificate
        self._dead_connections.notify_routes_changed()
        return worker

    async def _watch(self) -> None:
        """Resynchronize after each worker restart, which may have interrupted a change."""
        while True:
            worker = self._worker
            try:
                if worker is not None and not await wait_for_exit(worker.pid, _RETRY_S):
                    continue
                async with self._lock:
                    if self._worker is None or self._worker is worker:
                        log.warning("gateway.proxy_restarting")
                        await self._synchronize()
            except (OSError, subprocess.SubprocessError, Internal) as error:
                self._failure = str(error)
                log.warning("gateway.proxy_failed", reason=self._failure)
                await self._clock.sleep(_RETRY_S)

    @contextlib.contextmanager
    def _invalidate_worker_on_error(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self._worker = None
            raise


@contextlib.contextmanager
def _translate_errors(verb: str) -> Iterator[None]:
    try:
        yield
    except (OSError, subprocess.SubprocessError) as error:
        raise Internal(f"cannot {verb} the HTTP gateway: {str(error) or 'timed out'}") from error
