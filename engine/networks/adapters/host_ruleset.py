"""Write and restore nftables tables in the host's namespace. All such writes go through here."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar, TypeVarTuple

from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.nft_context import ENOENT_TEXT, FirewallFailed, NftContext
from engine.networks.adapters.ruleset_watch import RulesetListener, RulesetWatch
from engine.networks.core.table_journal import TableJournal, TableName
from engine.networks.ports.network import RepairResult
from skep.process.malloc import schedule_malloc_trim
from skep.process.tasks import run_to_completion

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")

_COUNTERS = re.compile(r"packets \d+ bytes \d+|expires \S+")


class HostRuleset:
    """Applies nftables scripts and journals them, so that any table can be restored by replay.

    One thread makes all changes: libnftables' context is not thread-safe, and order matters. The
    methods that are not `async` block, and must run in that thread, through `call`.
    """

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="nftables")
        self._context: NftContext | None = None
        self._journal = TableJournal()
        self._watch: RulesetWatch | None = None
        self._failures: dict[TableName, str] = {}
        self._restored: set[TableName] = set()

    async def run(self, script: str) -> None:
        """Apply a transaction. Errors: Internal."""
        await self.call(self.apply, script)

    async def call(self, work: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
        """Run a function in the ruleset's thread. Calls run in order."""
        loop = asyncio.get_running_loop()
        result = await run_to_completion(loop.run_in_executor(self._executor, work, *arguments))
        schedule_malloc_trim()  # libnftables frees megabytes; return them to the OS
        return result

    async def watch(self, listener: RulesetListener, inherited: Iterable[TableName] = ()) -> None:
        """Start watching for changes by other programs. Errors: Internal.

        `inherited` names tables that an earlier daemon may have left. If they exist, they are
        adopted unchanged, until a script replaces them.
        """
        with translate_errors("watch the nftables ruleset"):
            watch = RulesetWatch(self._journal.tables, listener)
            try:
                await self.call(watch.ignore_writer, self._execute)
                await self.call(self._adopt, inherited)
            except BaseException:
                watch.close()
                raise
        watch.start()
        self._watch = watch

    async def restore(self) -> RepairResult:
        """Restore the tables that other programs have changed."""
        return await self.call(self._restore_and_report)

    def apply(self, script: str, *, missing_ok: bool = False) -> None:
        """Apply a transaction, and record it. Errors: Internal.

        missing_ok:  ignore the error if an object that the script removes does not exist.
        """
        try:
            self._execute_with_retry(script)
        except FirewallFailed as error:
            if not missing_ok or ENOENT_TEXT not in error.message:
                raise
        self._journal.record(script)

    def apply_to_foreign_tables(self, script: str) -> None:
        """Apply a transaction to other programs' tables, without recording it. Errors: Internal."""
        self._execute(script)

    def list_as_json(self) -> str:
        """Return the whole ruleset as JSON. Errors: Internal."""
        return self._execute("list ruleset", as_json=True)

    def close(self) -> None:
        """Finish pending changes, and stop the thread and the watch."""
        self._executor.shutdown(wait=True)
        if self._watch is not None:
            self._watch.close()
            self._watch = None

    def _execute_with_retry(self, script: str) -> None:
        try:
            self._execute(script)
        except FirewallFailed:
            # Another program may have just flushed the ruleset. Restore the tables and retry, so
            # that the operation, such as a container start, still succeeds.
            if not self._restore_changed():
                raise
            self._execute(script)

    def _restore_and_report(self) -> RepairResult:
        self._restore_changed()
        restored, self._restored = self._restored, set()
        return RepairResult(
            sorted(f"table {name}" for name in restored),
            {f"table {name}": reason for name, reason in self._failures.items()},
        )

    def _restore_changed(self) -> bool:
        """Restore changed tables and retry earlier failures; return whether any was restored."""
        if self._watch is None:
            return False
        changed, has_overflowed = self._watch.take_changes()
        changed |= self._failures.keys()
        self._failures = {}
        candidates = set(self._journal.tables) if has_overflowed else changed
        # These tables may be intact, so report them as restored only if the rewrite changes them.
        before = {
            name: self._read_tokens(name)
            for name in candidates
            if name not in changed or not self._journal.should_exist(name)
        }
        self._rewrite(sorted(candidates))
        restored = {
            name
            for name in candidates - self._failures.keys()
            if name not in before or before[name] != self._read_tokens(name)
        }
        self._restored |= restored
        return bool(restored)

    def _rewrite(self, names: list[TableName]) -> None:
        """Write tables in one transaction, so that no port opens before its filter is restored."""
        if not names:
            return
        try:
            self._execute("\n".join(map(self._journal.restore_script, names)))
        except FirewallFailed as error:
            if len(names) == 1:
                self._failures[names[0]] = error.message
                return
            for name in names:
                self._rewrite([name])

    def _adopt(self, names: Iterable[TableName]) -> None:
        for name in names:
            if name not in self._journal.tables and (listing := self._list_table(name)):
                self._journal.adopt(name, listing)

    def _read_tokens(self, name: TableName) -> list[str]:
        """Tokenize a table's listing, without counters; sort it, since nft sets are unordered."""
        return sorted(_COUNTERS.sub("", self._list_table(name)).replace(",", " ").split())

    def _list_table(self, name: TableName) -> str:
        """Return a table as a script; "" if it is missing or cannot be read."""
        try:
            return self._execute(f"list table {name}")
        except FirewallFailed:
            return ""

    def _execute(self, script: str, *, as_json: bool = False) -> str:
        if self._context is None:
            self._context = NftContext()
        return self._context.run(script, as_json=as_json)
