"""No kind of damage to a file deletes another, or turns a protection off.

Each row creates real files, and starts the code that reads them. The simulated cluster has the
files of a node's identity.
"""

from __future__ import annotations

import shutil
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgspec
import pytest

from agent.api_port.saved import SavedPort, ServerIdentity, read_saved_port, write_saved_port
from agent.migration.journal_file import JournalFile
from agent.startup.config import read_config
from agent.startup.origin import NEW_ORIGIN, read_origin, write_origin
from agent.startup.ownership import lock_data_root
from agent.swarm.adapters.node_file import DiskNodeFile
from agent.swarm.core.node_state import SavedNodeState
from engine.adapters.database import open_records
from engine.adapters.lost_records import CONSENT_FILE, LossGuard
from engine.plugins.core.record import PluginContent, PluginRecord
from engine.plugins.disk import PluginDisk
from engine.ports.records import RecordChange
from engine.wireguard.state_files import StateFiles
from manager.ca.local_issuer import LocalIssuer
from manager.raft.core.messages import Entry, HardState
from manager.raft.storage.interface import WriteBatch
from manager.raft.storage.keys import Keys
from manager.raft.storage.sqlite_storage import SqliteLogFiles
from manager.standalone.bootstrap import choose_start_mode
from manager.startup.bootstrap import bootstrap
from manager.startup.options import InitConfig, ManagerOptions
from manager.state.directory import StateDirectory
from skep.api.errors import SkepError
from skep.api.types.auth.api_port import ApiPortOrder, SignedCertificate
from skep.api.types.networking.wireguard import WireGuardConfig
from skep.api.types.plugins import PluginConfig
from tests.fakes.clock import FakeClock
from tests.fakes.damage import DAMAGES, read_tree
from tests.unit.agent.kept_logs.world import World, encode

REFUSED = "refused"
_ADDRESS = "192.0.2.1:2377"
_STATE = SavedNodeState(listen=_ADDRESS, advertise=_ADDRESS, local="192.0.2.1")
_WIREGUARD = WireGuardConfig(Address="198.18.0.1")


async def copy_while_open(root: Path, close: Callable[[], Awaitable[None]]) -> None:
    """Leave the files as a kill -9 does, with the last changes in the write-ahead log."""
    copy = shutil.copytree(root, root.with_name("copy"), ignore=shutil.ignore_patterns("*-shm"))
    await close()
    shutil.rmtree(root)
    copy.rename(root)


async def create_engine(root: Path) -> None:
    for key in ("first", "second"):
        records = await open_records(root / "engine.db", guard=LossGuard(root / "engine.db"))
        await records.apply([RecordChange("container", key, b"{}")])
        await (records.close() if key == "first" else copy_while_open(root, records.close))


async def create_engine_of_0_5_0(root: Path) -> None:
    records = await open_records(root / "engine.db")
    await records.apply([RecordChange("container", key, b"{}") for key in ("first", "second")])
    await records.close()
    (root / "roots/first/upper").mkdir(parents=True)


async def start_engine(root: Path) -> object:
    with lock_data_root(root, root.with_name("run")):
        records = await open_records(root / "engine.db", guard=LossGuard(root / "engine.db"))
        containers = sorted(await records.load("container"))
        await records.close()
    return containers


def open_manager_state(root: Path) -> StateDirectory:
    return StateDirectory(root, Keys(root, FakeClock().now_s), SqliteLogFiles())


def build_options(root: Path, **fields) -> ManagerOptions:
    return ManagerOptions(
        state_dir=root, socket=root / "s", listen=_ADDRESS, advertise=_ADDRESS, **fields
    )


async def create_manager(root: Path) -> None:
    options = build_options(root, init=True)
    started = await bootstrap(
        open_manager_state(root), options, InitConfig(), LocalIssuer(), None, FakeClock()
    )
    storage = started.log.storage
    await storage.write(WriteBatch([Entry(term=1, index=2)], HardState(term=1, commit=2)))
    await copy_while_open(root, storage.close)


async def start_manager(root: Path, *, is_standalone: bool = False) -> object:
    """Start a manager that could join others, or as a standalone one, create a cluster."""
    for attempt in range(2):  # a failed start must not prepare a deletion by the next
        state, options = open_manager_state(root), build_options(root, join=("192.0.2.2:2377",))
        try:
            if is_standalone:
                options = build_options(root, peers=(_ADDRESS,))
                options = await choose_start_mode(options, state, FakeClock())
            await state.is_locked()
            started = await bootstrap(state, options, InitConfig(), None, None, FakeClock())
        except SkepError:
            if attempt:
                raise
    await started.log.storage.close()
    return len(started.log.stored.entries)


async def start_standalone_manager(root: Path) -> object:
    return await start_manager(root, is_standalone=True)


async def create_member(root: Path) -> None:
    await DiskNodeFile(root).save(_STATE)
    (root / "raft.db").write_text("log")


async def create_origin(root: Path) -> None:
    write_origin(root, NEW_ORIGIN)
    (root / "engine-id").write_text("id")  # without origin.json, 0.1.0's open TLS port is assumed


async def start_origin(root: Path) -> object:
    return read_origin(root)


async def create_config(root: Path) -> None:
    (root / "daemon.json").write_text('{"authorization-plugins": ["guard"], "live-restore": true}')
    write_origin(root, read_config(root / "daemon.json", {"data-root": str(root)}).origin)


async def start_config(root: Path) -> object:
    return read_config(root / "daemon.json", {"data-root": str(root)}).warnings[0].split("; ")[1]


async def create_wireguard(root: Path) -> None:
    StateFiles(root).save_config(_WIREGUARD)


async def start_wireguard(root: Path) -> object:
    return StateFiles(root).load_config()


async def create_port(root: Path) -> None:
    signed = SignedCertificate(certificate="certificate", authority="authority", revision="1")
    identity = ServerIdentity(key="key", signed=signed, renew_at_s=0)
    write_saved_port(
        root / "api-port.json", SavedPort(ApiPortOrder(port=1, revision="1"), identity)
    )


async def start_port(root: Path) -> object:
    return read_saved_port(root / "api-port.json")


async def create_kept_log(root: Path) -> None:
    await World(root).keep("task", encode((1, "line")))


async def start_kept_logs(root: Path) -> object:
    world = World(root)
    return len(world.keeper.store.list_logs()), await world.read()


async def create_plugin(root: Path) -> None:
    content = PluginContent(
        directory="content-1", reference="", manifest_digest="", config=PluginConfig()
    )
    record, disk = PluginRecord(id="1", name="plugin", content=content), PluginDisk(root, root)
    disk.locate(record).content.mkdir(parents=True)
    (disk.locate(record).content / "program").write_text("code")
    disk.write(record)


async def start_plugins(root: Path) -> object:
    return PluginDisk(root, root).load()


async def create_journal(root: Path) -> None:
    JournalFile(root / "journal.json").record_volume("data", None)


async def start_migration(root: Path) -> object:
    return JournalFile(root / "journal.json").current.volumes


class Row(NamedTuple):
    """`outcomes` are the permitted results of `start`; `rewrites` the files that it may change."""

    pattern: str
    create: Callable[[Path], Awaitable[None]]
    start: Callable[[Path], Awaitable[object]]
    outcomes: tuple[object, ...] = (REFUSED,)
    rewrites: tuple[str, ...] = ()


_BOTH = ["first", "second"]
ROWS = (
    Row("engine.db", create_engine, start_engine, (REFUSED, _BOTH), ("engine.db", "engine.db-wal")),
    Row("engine.db-wal", create_engine, start_engine),
    Row("engine.db-mark", create_engine, start_engine, (_BOTH,), ("engine.db", "engine.db-wal")),
    Row("engine.db", create_engine_of_0_5_0, start_engine),
    *(
        Row(name, create_manager, start)
        for name in ("raft.db-wal", "raft.db-mark", "keys.json", "certificates/node.crt")
        for start in (start_manager, start_standalone_manager)
    ),
    Row("raft.db", create_manager, start_manager, (REFUSED, 2), ("raft.db", "raft.db-wal")),
    Row("node.json", create_member, lambda root: DiskNodeFile(root).recover(), (_STATE,)),
    Row("origin.json", create_origin, start_origin, (NEW_ORIGIN,)),
    Row("daemon.json", create_config, start_config, (REFUSED, "only flags and defaults are used")),
    Row("config.json", create_wireguard, start_wireguard, (_WIREGUARD,)),
    Row("api-port.json", create_port, start_port, (None,)),
    Row("kept-logs/*.json", create_kept_log, start_kept_logs, ((1, []),)),
    Row("plugins/1/*.json", create_plugin, start_plugins, ([],)),
    Row("journal.json", create_journal, start_migration, (REFUSED, {})),
)


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize(
    "row", ROWS, ids=lambda row: f"{row.pattern}-{row.create.__name__}-{row.start.__name__}"
)
async def test_damage_deletes_nothing_and_is_never_taken_for_a_wish(tmp_path, row, damage):
    root = tmp_path / "root"
    root.mkdir()
    await row.create(root)
    (path,) = root.glob(row.pattern)
    DAMAGES[damage](path)
    before, outcome = read_tree(root), REFUSED

    with suppress(SkepError):
        outcome = await row.start(root)

    assert outcome in row.outcomes
    changed = {name for name in before if read_tree(root).get(name) != before[name]}
    assert changed <= (set() if outcome == REFUSED else {path.name, *row.rewrites})


async def test_engine_starts_without_its_lost_records_only_once_after_consent(tmp_path):
    await create_engine(root := tmp_path / "root")
    (root / "engine.db-wal").unlink()
    (root / CONSENT_FILE).touch()
    guard = LossGuard(root / "engine.db")

    records = await open_records(root / "engine.db", guard=guard)
    guard.withdraw_consent()
    await records.close()

    assert await start_engine(root) == ["first"]
    assert not (root / CONSENT_FILE).exists()


async def test_engine_accepts_the_changes_of_a_release_without_the_mark(tmp_path):
    await create_engine(root := tmp_path / "root")
    records = await open_records(root / "engine.db")
    await records.apply([RecordChange("container", "first", None)])
    await records.close()

    assert await start_engine(root) == ["second"]


async def test_braces_select_the_default_configuration(tmp_path):
    await create_config(tmp_path)
    (tmp_path / "daemon.json").write_text("{}")

    config = read_config(tmp_path / "daemon.json", {"data-root": str(tmp_path)})

    assert (config.settings.authorization_plugins, config.warnings) == ((), ())


async def test_operators_edit_with_a_typo_is_kept(tmp_path):
    await create_member(tmp_path)
    (tmp_path / "node.json").write_text("{typo")

    assert await DiskNodeFile(tmp_path).recover() == _STATE
    assert (tmp_path / "node.json.damaged").read_text() == "{typo"


async def test_operators_edit_wins_over_the_copy(tmp_path):
    await create_member(tmp_path)
    edited = msgspec.structs.replace(_STATE, local="192.0.2.7")
    (tmp_path / "node.json").write_bytes(msgspec.json.encode(edited))
    await DiskNodeFile(tmp_path).recover()

    (tmp_path / "node.json").unlink()

    assert await DiskNodeFile(tmp_path).recover() == edited


async def test_interrupted_leave_is_completed(tmp_path, monkeypatch):
    await create_member(root := tmp_path / "swarm")
    with monkeypatch.context() as patch:
        patch.setattr(Path, "unlink", lambda *_, **__: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            await DiskNodeFile(root).clear()

    assert await DiskNodeFile(root).recover() is None
    assert not root.exists()
