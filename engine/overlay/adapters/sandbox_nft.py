"""Run nftables transactions and queries inside the network namespaces of sandboxes."""

from __future__ import annotations

import asyncio
import json
from collections import OrderedDict
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, closing
from pathlib import Path
from typing import Any
from weakref import WeakValueDictionary

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.netns import enter_network
from engine.networks.adapters.nft_context import ENOENT_TEXT, FirewallFailed, NftContext
from engine.networks.core.nft_batch import BRIDGE, INET
from engine.overlay.ports.overlay import NftTransaction
from skep.api.errors import SkepError
from skep.api.ip_protocols import name_protocol
from skep.process.malloc import schedule_malloc_trim

# Caching a sandbox's libnftables context saves a namespace switch per change, and costs 0.15 MB.
_MAX_CONTEXTS = 32


class SandboxNft:
    """Implements `NftRunner`.

    `rulesets` maps the host namespace's path to the `HostRuleset` that manages its tables.
    """

    def __init__(self, rulesets: Mapping[str, HostRuleset] | None = None) -> None:
        self._rulesets = rulesets or {}
        self._contexts: OrderedDict[str, NftContext] = OrderedDict()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        # The keys of the sandboxes that were closed while their context was in use.
        self._closed_keys: set[str] = set()

    async def run(self, key: str, namespace_path: str, script: str) -> None:
        """Run a transaction in the namespace of the sandbox `key`. Errors: Internal."""
        if (ruleset := self._rulesets.get(namespace_path)) is not None:
            await ruleset.run(script)
            return
        async with self._locks.setdefault(key, asyncio.Lock()):
            context = self._take_context(key)
            if context is None:
                context = await run_in_new_thread(lambda: _open_context(Path(namespace_path)))
            try:
                await run_in_new_thread(lambda: context.run(script))
            except BaseException:
                context.close()
                raise
            self._cache_contexts({key: context})

    async def run_all(self, transactions: Sequence[NftTransaction]) -> dict[str, SkepError]:
        """Run a transaction in each of several sandboxes, in a single thread."""
        assert not any(transaction.namespace_path in self._rulesets for transaction in transactions)
        async with AsyncExitStack() as locks:
            # Lock in sorted order to avoid deadlock.
            for key in sorted({transaction.key for transaction in transactions}):
                await locks.enter_async_context(self._locks.setdefault(key, asyncio.Lock()))
            contexts = {
                transaction.key: context
                for transaction in transactions
                if (context := self._take_context(transaction.key)) is not None
            }
            try:
                errors = await run_in_new_thread(lambda: _run_all(transactions, contexts))
            except BaseException:
                for context in contexts.values():
                    context.close()
                raise
            self._cache_contexts(contexts)
        return errors

    async def read_target_weights(
        self, namespace_path: str, table: str
    ) -> dict[str, dict[str, int]]:
        """Return the load-balancing targets and their weights, by VIP or published port.

        The weight of a target is the number of its entries in the maps `slots4` and `slots6`.
        """
        items = await run_in_new_thread(lambda: _list_table(Path(namespace_path), table))
        weights_by_key: dict[str, dict[str, int]] = {}
        for item in items:
            for element in item.get("map", {}).get("elem", []):
                if not item["map"]["name"].startswith("slots"):
                    continue
                *key, _ = element[0]["concat"]
                weights = weights_by_key.setdefault(_format_port_or_address(key), {})
                target = element[1]
                target_text = (
                    _format_concat(target["concat"]) if isinstance(target, dict) else str(target)
                )
                weights[target_text] = weights.get(target_text, 0) + 1
        return weights_by_key

    async def read_elements(
        self, namespace_path: str, table: str, family: str = INET, *, with_maps: bool = False
    ) -> set[str]:
        """Return the table's set elements (and map elements if `with_maps`) as "NAME ELEMENT".

        Skips interval sets.
        """
        items = await run_in_new_thread(lambda: _list_table(Path(namespace_path), table, family))
        map_elements = {
            f"{item['map']['name']} {_format_element(key)} : {_format_element(value)}"
            for item in (items if with_maps else ())
            for key, value in item.get("map", {}).get("elem", [])
        }
        return map_elements | {
            f"{item['set']['name']} {_format_set_element(item['set'], element)}"
            for item in items
            if "interval" not in item.get("set", {}).get("flags", [])
            for element in item.get("set", {}).get("elem", [])
        }

    async def read_counters(
        self, namespace_path: str, table: str, sets: Sequence[str]
    ) -> dict[str, dict[tuple[str, int], int]]:
        """Return the packet counts of a bridge-family table, by set name and (address, port)."""
        elements_by_set = await run_in_new_thread(
            lambda: _list_sets(Path(namespace_path), table, sets)
        )
        return {
            name: dict(map(_parse_counter, elements)) for name, elements in elements_by_set.items()
        }

    def close(self, key: str) -> None:
        """Close a sandbox's cached context, if any."""
        context = self._contexts.pop(key, None)
        if context is not None:
            context.close()
        elif (lock := self._locks.get(key)) is not None and lock.locked():
            self._closed_keys.add(key)

    def close_all(self) -> None:
        """Close all cached contexts."""
        for key in list(self._contexts):
            self.close(key)

    def _take_context(self, key: str) -> NftContext | None:
        """Remove and return the cached context, for use under the key's lock."""
        self._closed_keys.discard(key)
        return self._contexts.pop(key, None)

    def _cache_contexts(self, contexts: Mapping[str, NftContext]) -> None:
        """Cache contexts, unless their sandbox was closed while the context was in use.

        A cached context keeps its namespace alive, and would wrongly be reused for the next
        sandbox with the same key.
        """
        for key, context in contexts.items():
            if key in self._closed_keys:
                context.close()
            else:
                self._contexts[key] = context
        while len(self._contexts) > _MAX_CONTEXTS:
            self._contexts.popitem(last=False)[1].close()
        schedule_malloc_trim()  # libnftables has freed megabytes; return that memory to the OS


def _format_concat(parts: Sequence[object]) -> str:
    return " . ".join(map(str, parts))


def _format_element(element: object) -> str:
    return _format_concat(element["concat"]) if isinstance(element, dict) else str(element)


def _format_port_or_address(parts: Sequence[object]) -> str:
    return _format_concat([name_protocol(parts[0]), *parts[1:]])


def _format_set_element(nft_set: Mapping[str, Any], element: Any) -> str:
    if nft_set["type"] == ["inet_proto", "inet_service"]:
        return _format_port_or_address(element["concat"])
    return _format_element(element)


def _list_table(path: Path, table: str, family: str = INET) -> list[dict[str, Any]]:
    with closing(_open_context(path)) as context:
        return _query(context, f"list table {family} {table}")


def _list_sets(path: Path, table: str, sets: Sequence[str]) -> dict[str, list[dict[str, Any]]]:
    """Return the elements of these sets only; the table's other sets may be large."""
    with closing(_open_context(path)) as context:
        return {
            item["set"]["name"]: [element["elem"] for element in item["set"].get("elem", [])]
            for name in sets
            for item in _query(context, f"list set {BRIDGE} {table} {name}")
            if "set" in item
        }


def _query(context: NftContext, command: str) -> list[dict[str, Any]]:
    """Return the items that an nft list command prints, [] if the table or set is missing."""
    try:
        output = context.run(command, as_json=True)
    except FirewallFailed as error:
        if ENOENT_TEXT not in error.message:
            raise
        return []
    items: list[dict[str, Any]] = json.loads(output)["nftables"]
    return items


def _parse_counter(element: Mapping[str, Any]) -> tuple[tuple[str, int], int]:
    address, port = element["val"]["concat"]
    return (str(address), int(port)), int(element["counter"]["packets"])


def _run_all(
    transactions: Sequence[NftTransaction], contexts: dict[str, NftContext]
) -> dict[str, SkepError]:
    """Run all transactions; return the errors by sandbox key.

    `contexts` is updated in place: new contexts are added, and failed contexts are removed.
    """
    errors: dict[str, SkepError] = {}
    for transaction in transactions:
        context = contexts.pop(transaction.key, None)
        try:
            if context is None:
                context = _open_context(Path(transaction.namespace_path))
            context.run(transaction.script)
        except SkepError as error:
            errors[transaction.key] = error
            if context is not None:
                context.close()
        else:
            contexts[transaction.key] = context
    return errors


def _open_context(path: Path) -> NftContext:
    with translate_errors("enter a sandbox"):
        enter_network(path)
    # A context stays bound to the namespace in which it was created, whichever thread uses it.
    return NftContext()
