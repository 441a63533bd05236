"""The programs and settings of a group's members, as plain processes on three hosts of a LAN."""

from __future__ import annotations

import json
import os
import secrets
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from bench.failover.client import DatabaseClient
from skep.postgres_member import etcd
from skep.postgres_member.core import config
from tests.integration.cluster.lan import Lan
from tests.integration.failover.group import PASSWORD, SLOTS, TIMEOUT_S
from tests.integration.failover.images import find_libraries
from tests.integration.node.program_layers import find_system_python
from tests.support.programs import require_program
from tests.support.waiting import wait_until

_USER = "nobody"
_COMPARED_SETTINGS = (
    *config.SHARED_SETTINGS,
    *config.DEFAULTS,
    *("data_checksums", "fsync", "full_page_writes", "server_version", "shared_buffers", "ssl"),
    *("max_wal_size", "synchronous_commit", "wal_log_hints", "wal_sync_method"),
)
_ETCD_TUNING = ("--heartbeat", "--election", "--auto-compaction", "--snapshot", "--max", "--log")


def read_settings(client: DatabaseClient) -> dict[str, str]:
    """Return the settings in which both groups must agree."""
    return {name: client.query(f"SHOW {name}") for name in _COMPARED_SETTINGS}


@contextmanager
def run_plain_patroni(settings: Mapping[str, str]) -> Iterator[DatabaseClient]:
    """Yield a client on a standby's host, once the primary has two standbys in its quorum."""
    lan = Lan(secrets.token_hex(3), len(SLOTS))
    with tempfile.TemporaryDirectory(prefix="patroni-") as name, ExitStack() as stack:
        folder, processes = Path(name), []
        shutil.chown(folder, _USER)
        try:
            lan.build()
            for number in range(lan.size):
                path = folder / f"patroni-{number}.json"
                path.write_text(json.dumps(_build_patroni_config(lan, number, folder, settings)))
                patroni = [str(find_system_python()[0]), "-SB", "-m", "patroni", str(path)]
                for command in (_build_etcd_command(lan, number), patroni):
                    processes.append(stack.enter_context(_start(lan, number, folder, command)))

            def has_quorum() -> bool:
                assert all(process.poll() is None for process in processes), "a process has ended"
                return bool(_find_primary(lan))

            wait_until(has_quorum, "plain Patroni's quorum", TIMEOUT_S)
            (client,) = _find_primary(lan)
            differences = read_settings(client).items() ^ settings.items()
            assert not differences, f"the groups' settings differ: {sorted(differences)}"
            yield client
        except Exception as error:
            for log in folder.glob("*.log"):
                error.add_note(log.read_text()[-2000:])
            raise
        finally:
            lan.destroy()


def _start(lan: Lan, number: int, folder: Path, command: list[str]) -> subprocess.Popen[bytes]:
    # With its own IPC namespace and /dev/shm, a killed PostgreSQL leaves no shared memory behind.
    prefix = ["nsenter", f"--net=/run/netns/{lan.namespace(number)}", "unshare", "--ipc", "--mount"]
    prefix += ["sh", "-c", 'mount -t tmpfs tmpfs /dev/shm && exec "$@"', "-"]
    prefix += ["setpriv", f"--reuid={_USER}", "--regid=nogroup", "--clear-groups"]
    variables = {"PATH": os.environ["PATH"], "PYTHONPATH": find_libraries(), "HOME": folder}
    with (folder / f"{number}.log").open("ab") as log:
        return subprocess.Popen(
            [*prefix, *command], cwd=folder, env=variables,
            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
        )  # fmt: skip


def _find_primary(lan: Lan) -> list[DatabaseClient]:
    count = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
    for number in range(lan.size):
        netns = Path("/run/netns", lan.namespace((number + 1) % lan.size))
        client = DatabaseClient(netns, lan.address(number))
        with suppress(RuntimeError):
            if client.query(count) == "2":
                return [client]
    return []


def _build_etcd_command(lan: Lan, number: int) -> list[str]:
    peers = [f"http://{lan.address(n)}:{config.ETCD_PEER_PORT}" for n in range(lan.size)]
    member = etcd.make_command(config.MemberConfig("", 1, ""), "", SLOTS)
    return [
        str(require_program("etcd", "patroni").resolve()),
        f"--name=host{number}",
        f"--listen-peer-urls={peers[number]}",
        f"--initial-advertise-peer-urls={peers[number]}",
        "--initial-cluster=" + ",".join(f"host{n}={url}" for n, url in enumerate(peers)),
        *(flag for flag in member if flag.startswith(_ETCD_TUNING) or "-client-urls=" in flag),
    ]


def _build_patroni_config(
    lan: Lan, number: int, folder: Path, settings: Mapping[str, str]
) -> dict[str, Any]:
    address, login = lan.address(number), {"username": "postgres", "password": PASSWORD}
    api = f"{address}:{config.PATRONI_PORT}"
    return {
        "scope": "plain",
        "name": f"host{number}",
        "watchdog": {"mode": "off"},
        "etcd3": {"hosts": [f"127.0.0.1:{config.ETCD_PORT}"], "use_proxies": True},
        "restapi": {"listen": api, "connect_address": api},
        "bootstrap": {
            "dcs": config.make_group_config(settings),
            "initdb": ["data-checksums"] if settings["data_checksums"] == "on" else [],
        },
        "postgresql": {
            "listen": "*:5432",
            "connect_address": f"{address}:5432",
            "bin_dir": str(require_program("postgres", "postgresql17").resolve().parent),
            "data_dir": str(folder / f"data-{number}"),
            "pgpass": str(folder / f"pgpass-{number}"),
            "authentication": {"superuser": login, "replication": login},
            "pg_hba": ["host all,replication all all scram-sha-256"],
            "basebackup": {"checkpoint": "fast"},
            "parameters": {**config.DEFAULTS, "unix_socket_directories": ""},
        },
    }
