"""The names, ports and paths of a member, and its configuration of Patroni and PostgreSQL."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

STATE_DIR: Final = "/var/lib/skep-member"
# In memory, so that it is new in each container, and writable on a full or read-only disk.
RUN_DIR: Final = "/dev/shm/skep-member"  # noqa: S108
CERTIFICATE: Final = f"{RUN_DIR}/member.pem"
KEY: Final = f"{RUN_DIR}/member.key"
USER_CONF: Final = f"{RUN_DIR}/user.conf"
BASE_CONF: Final = f"{RUN_DIR}/base.conf"
LIMITS_FILE: Final = f"{RUN_DIR}/limits"  # for `check_settings` in skep/api/recipes/postgres.toml
SCOPE: Final = "skep-member"
ROLE: Final = "skep_replication"
ETCD_PORT: Final = 2379
ETCD_PEER_PORT: Final = 2380
PATRONI_PORT: Final = 8008
PROBE_PORT: Final = 8009
PEER_PORT: Final = 8010

DEFAULTS: Final = {
    "listen_addresses": "*",
    "max_slot_wal_keep_size": "4GB",
    "wal_keep_size": "128MB",
    "wal_receiver_timeout": "20s",
    "wal_retrieve_retry_interval": "500ms",
    "wal_sender_timeout": "20s",
}
SHARED_SETTINGS: Final = (
    "max_connections",
    "max_locks_per_transaction",
    "max_prepared_transactions",
    "max_replication_slots",
    "max_wal_senders",
    "max_worker_processes",
    "track_commit_timestamp",
    "wal_keep_size",
    "wal_level",
)
"""Patroni takes these only from etcd."""
LOCAL_SETTINGS: Final = ("port", "unix_socket_directories", "hba_file", "ident_file")


@dataclass(frozen=True)
class MemberConfig:
    """The facts that a member has from its task."""

    service: str
    slot: int
    data_dir: str
    generation: int = 0
    options: Mapping[str, str] = field(default_factory=dict)

    def format_host(self, slot: int) -> str:
        """Return a slot's host name, which outlasts the addresses of its tasks."""
        return f"{self.service}-{slot}"


def format_name(slot: int) -> str:
    """Return a member's name in etcd and Patroni, which is also its replication slot's."""
    return f"skep_member_{slot}"


def parse_name(name: str) -> int:
    """Return the slot in a member's name."""
    return int(name.rpartition("_")[2])


def format_settings(settings: Mapping[str, str]) -> str:
    """Return lines for postgresql.conf."""
    escapes = str.maketrans({"\\": "\\\\", "'": "''", "\n": "\\n"})
    return "".join(f"{name} = '{value.translate(escapes)}'\n" for name, value in settings.items())


def format_user_conf(config: MemberConfig) -> str:
    """Return the defaults, then the user's file, then the command's options; the last one wins."""
    options = dict(config.options)
    if path := options.pop("config_file", ""):
        include = {"include": path}
    else:
        include = {"include_if_exists": f"{config.data_dir}/postgresql.conf"}
    return "".join(map(format_settings, (DEFAULTS, include, options)))


def make_group_config(settings: Mapping[str, str]) -> dict[str, Any]:
    """Return Patroni's dynamic configuration, which the members share through etcd."""
    parameters = {name: settings[name] for name in SHARED_SETTINGS}
    return {
        "ttl": 20,  # Patroni's minimum
        "loop_wait": 2,
        "retry_timeout": 9,
        "synchronous_mode": "quorum",
        "synchronous_mode_strict": True,
        "synchronous_node_count": 1,
        "failsafe_mode": True,
        # Otherwise a former primary could win with a longer log of an abandoned timeline.
        "check_timeline": True,
        # The quorum proves that a standby has all commits, however much other log it lacks.
        "maximum_lag_on_failover": 1 << 62,
        "primary_start_timeout": 20,
        "max_timelines_history": 100,
        "ignore_slots": [{"type": "logical"}],
        "postgresql": {"use_pg_rewind": True, "parameters": {**parameters, "wal_log_hints": "on"}},
    }


def format_socket_directories(settings: Mapping[str, str]) -> str:
    """Return the server's `unix_socket_directories`: the member's own, and then the user's."""
    return ",".join(filter(None, (RUN_DIR, settings["unix_socket_directories"])))


def make_patroni_config(
    config: MemberConfig, settings: Mapping[str, str], password: str, address: str
) -> dict[str, Any]:
    """Return Patroni's file. It has no `bootstrap`, so Patroni never creates an empty database."""
    host, login = config.format_host(config.slot), {"username": ROLE, "password": password}
    sockets = format_socket_directories(settings)
    # A reload of an edited postgresql.conf must not change these.
    checked = {name: settings[name] for name in ("fsync", "full_page_writes", "synchronous_commit")}
    return {
        "scope": SCOPE,
        "name": format_name(config.slot),
        "log": {
            "deduplicate_heartbeat_logs": True,
            "traceback_level": "DEBUG",
            "loggers": {"patroni.postgresql.connection": "WARNING"},
        },
        "watchdog": {"mode": "off"},
        "etcd3": {"hosts": [f"127.0.0.1:{ETCD_PORT}"], "use_proxies": True},
        "restapi": {
            "listen": f"0.0.0.0:{PATRONI_PORT}",
            # Patroni would cache a name's address for ten minutes, and miss a new task's vote.
            "connect_address": f"{address}:{PATRONI_PORT}",
            "certfile": CERTIFICATE,
            "keyfile": KEY,
            "cafile": CERTIFICATE,
            "verify_client": "required",
        },
        # With a client certificate, `insecure` skips only the check of the host name.
        "ctl": {"insecure": True, "certfile": CERTIFICATE, "keyfile": KEY, "cacert": CERTIFICATE},
        "postgresql": {
            "listen": f"*:{settings['port']}",
            "connect_address": f"{host}:{settings['port']}",
            "data_dir": config.data_dir,
            "config_dir": RUN_DIR,
            "custom_conf": BASE_CONF,
            "pgpass": f"{RUN_DIR}/pgpass",
            "use_unix_socket": True,
            "use_unix_socket_repl": True,
            "authentication": {"superuser": login, "replication": login},
            "parameters": {"unix_socket_directories": sockets, **checked},
            "pre_promote": "skep-member fence",
            "bin_name": {"pg_rewind": "skep-member-rewind"},
            "create_replica_methods": ["clone"],
            "clone": {"command": "skep-member clone", "keep_data": True},
        },
    }
