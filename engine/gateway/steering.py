"""Maintain the nftables tables that redirect (DNAT) connections to the HTTP gateway.

There is one table in the sandbox of each client container, one on the host, and one in the
gateway's sandbox.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping

import structlog

from engine.gateway.core.tables import (
    CLIENT_TABLE,
    OPEN_PORTS_TABLE,
    Elements,
    GatewayTable,
    RouteNftElements,
    build_host_table,
)
from engine.gateway.sandbox import has_sandbox, sandbox_path
from engine.networks.core.nft_batch import delete_table_script, parse_target
from engine.networks.record import SandboxRecord
from engine.networks.sandbox import GATEWAY_SANDBOX, HOST_NETNS, SYSTEM_SANDBOXES
from engine.overlay.core.overlay import format_differences
from engine.overlay.env import OverlayEnv
from engine.overlay.ports.overlay import NftTransaction
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)

_HOST_KEY = "host"


class GatewayDnat:
    """The nftables rules of all routes, by key. Call `rebuild` before any incremental change."""

    def __init__(self, env: OverlayEnv) -> None:
        self._env = env
        self._host_table = build_host_table(env.settings.current.firewall_table)
        self._rules: dict[str, RouteNftElements] = {}
        # The containers whose tables are in sync with `_rules`.
        self._clients: set[str] = set()
        self._lock = asyncio.Lock()

    async def rebuild(self, rules: Mapping[str, RouteNftElements]) -> None:
        """Replace all tables. Errors: Internal."""
        async with self._lock:
            self._rules = dict(rules)
            try:
                await self._rebuild_gateway()
                await self._rebuild_host()
            finally:
                await self._rebuild_clients(list_client_sandboxes(self._env))

    async def update_rules(self, changes: Mapping[str, RouteNftElements | None]) -> None:
        """Add or update rules by route key; None removes a route's rules. Errors: Internal."""
        async with self._lock:
            keys = [key for key, rules in changes.items() if self._rules.get(key) != rules]
            before = [self._rules.pop(key) for key in keys if key in self._rules]
            after = {key: rules for key in keys if (rules := changes[key]) is not None}
            self._rules |= after
            # Open a port before adding its redirects, and close it after removing them.
            steps = [self._update_gateway, self._update_host, self._update_clients]
            for step in steps if after else reversed(steps):
                await step(before, after.values())

    async def apply_to_sandbox(self, record: SandboxRecord) -> None:
        """Install the table for a container's current networks. Errors: Internal."""
        async with self._lock:
            if record.container_id in self._clients or self._get_client_elements(record):
                transaction = self._build_client_transaction(record)
                await self._env.nft.run(
                    transaction.key, transaction.namespace_path, transaction.script
                )

    def forget(self, container_id: str) -> None:
        """Drop the state of a container's sandbox."""
        self._clients.discard(container_id)

    def map_host_ports(self) -> dict[int, int]:
        """Map each redirected IPv4 TCP port on the host to its target port on the gateway."""
        return {
            int(key): parse_target(target)[1]
            for (map_name, key), target in self._get_host_elements().items()
            if map_name == "routes4"
        }

    async def diagnose(self) -> list[str]:
        """Describe how the kernel's tables differ from the desired rules. Errors: Internal."""
        env = self._env
        async with self._lock:
            all_rules = self._rules.values()
            tables = [
                ("on the host", HOST_NETNS, self._host_table, self._get_host_elements()),
                (
                    "in its sandbox",
                    sandbox_path(env),
                    OPEN_PORTS_TABLE,
                    _merge_elements(rules.gateway for rules in all_rules),
                ),
            ]
            for record in list_client_sandboxes(env):
                path = env.links.namespace_path(record.container_id)
                location = f"in container {record.container_name}"
                tables.append((location, path, CLIENT_TABLE, self._get_client_elements(record)))
            return [
                f"{location}: {difference}"
                for location, path, table, elements in tables
                for difference in await self._diff_table(path, table, elements)
            ]

    async def _diff_table(self, path: str, table: GatewayTable, elements: Elements) -> list[str]:
        desired = {
            f"{set_name} {key} : {value}" if value else f"{set_name} {key}"
            for (set_name, key), value in elements.items()
            if not set_name.startswith("subnets")  # `read_elements` skips interval sets
        }
        kernel_elements = await self._env.nft.read_elements(path, table.name, with_maps=True)
        return format_differences(desired, kernel_elements)

    async def _update_gateway(
        self, before: Iterable[RouteNftElements], after: Iterable[RouteNftElements]
    ) -> None:
        script = OPEN_PORTS_TABLE.update(
            _merge_elements(rules.gateway for rules in before),
            _merge_elements(rules.gateway for rules in after),
        )
        if not await self._try_update(GATEWAY_SANDBOX, sandbox_path(self._env), script):
            await self._rebuild_gateway()

    async def _update_host(
        self, before: Iterable[RouteNftElements], after: Iterable[RouteNftElements]
    ) -> None:
        if not self._env.settings.current.iptables:
            return
        script = self._host_table.update(
            _merge_elements(rules.host for rules in before),
            _merge_elements(rules.host for rules in after),
        )
        if not await self._try_update(_HOST_KEY, HOST_NETNS, script):
            await self._rebuild_host()

    async def _update_clients(
        self, before: Collection[RouteNftElements], after: Collection[RouteNftElements]
    ) -> None:
        networks = {rules.network_id for rules in (*before, *after) if rules.client}
        if not networks:
            return
        transactions = [
            self._to_transaction(record, script)
            for record in list_client_sandboxes(self._env, networks)
            if record.container_id in self._clients
            and (
                script := CLIENT_TABLE.update(
                    _select_client_elements(record, before), _select_client_elements(record, after)
                )
            )
        ]
        errors = await self._env.nft.run_all(transactions)
        self._clients -= errors.keys()
        records = list_client_sandboxes(self._env, networks)
        await self._rebuild_clients(
            record for record in records if record.container_id not in self._clients
        )

    async def _try_update(self, key: str, path: str, script: str) -> bool:
        """Run an incremental script; return False if it failed and the table must be rebuilt."""
        try:
            if script:
                await self._env.nft.run(key, path, script)
        except SkepError as error:
            log.warning("gateway.table_rebuilt", key=key, error=error.message)
            return False
        return True

    async def _rebuild_gateway(self) -> None:
        if has_sandbox(self._env):
            script = OPEN_PORTS_TABLE.rebuild(
                _merge_elements(rules.gateway for rules in self._rules.values())
            )
            await self._env.nft.run(GATEWAY_SANDBOX, sandbox_path(self._env), script)

    async def _rebuild_host(self) -> None:
        is_needed = self._rules and self._env.settings.current.iptables
        script = (
            self._host_table.rebuild(self._get_host_elements())
            if is_needed
            else delete_table_script(self._host_table.name)
        )
        await self._env.nft.run(_HOST_KEY, HOST_NETNS, script)

    async def _rebuild_clients(self, records: Iterable[SandboxRecord]) -> None:
        transactions = [self._build_client_transaction(record) for record in records]
        errors = await self._env.nft.run_all(transactions) if transactions else {}
        for container_id, error in errors.items():
            self._clients.discard(container_id)
            log.warning("gateway.not_steered", container_id=container_id, error=error.message)
            if (record := self._env.store.sandbox(container_id)) is not None:
                self._env.networks.pending_repairs.add(
                    record,
                    "the routes to the gateway",
                    error.message,
                    lambda current: self._rebuild_clients([current]),
                )

    def _build_client_transaction(self, record: SandboxRecord) -> NftTransaction:
        if elements := self._get_client_elements(record):
            self._clients.add(record.container_id)
            return self._to_transaction(record, CLIENT_TABLE.rebuild(elements))
        self._clients.discard(record.container_id)
        return self._to_transaction(record, delete_table_script(CLIENT_TABLE.name))

    def _to_transaction(self, record: SandboxRecord, script: str) -> NftTransaction:
        path = self._env.links.namespace_path(record.container_id)
        return NftTransaction(record.container_id, path, script)

    def _get_client_elements(self, record: SandboxRecord) -> Elements:
        return _select_client_elements(record, self._rules.values())

    def _get_host_elements(self) -> Elements:
        if not self._env.settings.current.iptables:
            return {}
        return _merge_elements(rules.host for rules in self._rules.values())


def list_client_sandboxes(
    env: OverlayEnv, networks: Collection[str] | None = None
) -> list[SandboxRecord]:
    """Return the open container sandboxes on these overlay networks, or on all if None."""
    state = env.state
    return [
        record
        for record in env.store.all_sandboxes()
        if record.container_id not in SYSTEM_SANDBOXES
        and (
            record.container_id in state.balancers
            or record.container_id in state.restored_container_ids
        )
        and any(
            state.find(endpoint.network_id) if networks is None else endpoint.network_id in networks
            for endpoint in record.endpoints
        )
    ]


def _select_client_elements(
    record: SandboxRecord, all_rules: Iterable[RouteNftElements]
) -> Elements:
    networks = {endpoint.network_id for endpoint in record.endpoints}
    return _merge_elements(rules.client for rules in all_rules if rules.network_id in networks)


def _merge_elements(parts: Iterable[Elements]) -> Elements:
    return {element: value for part in parts for element, value in part.items()}
