"""Configure IPsec between nodes: XFRM states and policies, and the nftables filter."""

from __future__ import annotations

import errno
import json
import secrets
import socket
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from engine.adapters.own_thread import run_in_new_thread
from engine.networks.adapters.host_links import translate_errors
from engine.networks.adapters.host_ruleset import HostRuleset
from engine.networks.adapters.netlink_overlay import NOT_FOUND_ERRNOS
from engine.networks.adapters.netlink_socket import NetlinkError, NetlinkMessage, NetlinkSocket
from engine.networks.adapters.nft_context import ENOENT_TEXT, FirewallFailed, NftContext
from engine.networks.core.nft_batch import delete_table_script
from engine.overlay.adapters import netlink_xfrm
from engine.overlay.adapters.netlink_xfrm import NETLINK_XFRM
from engine.overlay.core.esp import (
    XfrmConfig,
    XfrmConfigChange,
    decrypted_tag_script,
    encryption_filter_script,
)

_BATCH_SIZE = 128
_UNSUPPORTED_ERRNOS = frozenset(
    {errno.EPROTONOSUPPORT, errno.EAFNOSUPPORT, errno.EOPNOTSUPP, errno.ENOPROTOOPT}
)
# Documentation addresses (RFC 5737, RFC 3849), which no host has.
_PROBE_ADDRESSES = {4: ("192.0.2.1", "192.0.2.2"), 6: ("2001:db8::1", "2001:db8::2")}
_PROBE_KEY_BYTES = 36  # an AES-256 key and a 4-byte salt
_IPV6_SYSCTLS = Path("/proc/sys/net/ipv6")
_FIRST_SPI = 256  # lower SPIs are reserved (RFC 4303)


class KernelEsp:
    """Implements `Encryption`, in the daemon's network namespace."""

    def __init__(self, table: str, ruleset: HostRuleset | None = None) -> None:
        self._table = table
        self._ruleset = ruleset or HostRuleset()

    async def find_missing_support(self, version: int) -> str:
        """Describe the kernel feature that is missing for IPsec on this IP version; "" if none.

        Support is probed by creating and deleting a dummy XFRM state.
        """
        return await run_in_new_thread(lambda: _probe_support(version))

    async def require_encryption(self, vnis: Collection[int], ports: Collection[int]) -> None:
        """Set the tunnels whose unencrypted packets are dropped. Errors: Internal."""
        tag_table = f"{self._table}-tag"
        scripts = (
            [encryption_filter_script(self._table, vnis, ports), decrypted_tag_script(tag_table)]
            if vnis
            else [delete_table_script(self._table), delete_table_script(tag_table)]
        )
        await self._ruleset.run("\n".join(scripts))
        await self.block_unknown_peers(ports)

    async def block_unknown_peers(self, ports: Collection[int]) -> bool:
        """Install XFRM block policies for these UDP ports; return whether any were missing."""
        return await run_in_new_thread(lambda: _sync_block_policies(ports))

    async def read_encrypted_vnis(self) -> set[int]:
        """Return the VNIs of the tunnels that require encryption. Errors: Internal."""
        return await run_in_new_thread(lambda: _read_encrypted_vnis(self._table))

    async def read_associations(self) -> XfrmConfig:
        """Return our XFRM states and policies. Errors: Internal."""
        return await run_in_new_thread(_read_associations)

    async def max_packets_sent(self) -> int:
        """Return the highest packet count of our outbound states. Errors: Internal."""
        return await run_in_new_thread(_read_max_packets_sent)

    async def update_associations(self, change: XfrmConfigChange) -> None:
        """Apply a change. Deleting an absent entry is not an error. Errors: Internal."""
        if change:
            await run_in_new_thread(lambda: _apply_change(change))


def _probe_support(version: int) -> str:
    source, target = _PROBE_ADDRESSES[version]
    key = source, target, secrets.randbelow(1 << 31) + _FIRST_SPI
    try:
        connection = NetlinkSocket(NETLINK_XFRM)
    except OSError:
        return "its kernel has no IPsec (module xfrm_user)"
    try:
        connection.send(netlink_xfrm.add_state(key, secrets.token_bytes(_PROBE_KEY_BYTES)))
        connection.send(netlink_xfrm.delete_state(key), ignore=NOT_FOUND_ERRNOS)
    except NetlinkError as error:
        if error.errno in {*_UNSUPPORTED_ERRNOS, errno.ENOSYS}:
            return f"its kernel has no IPsec ESP with AES-GCM (modules esp{version}, gcm, seqiv)"
        return f"its kernel refuses IPsec ESP ({error.strerror})"
    finally:
        connection.close()
    return ""


def _sync_block_policies(ports: Collection[int]) -> bool:
    with _open_xfrm_socket("update the IPsec policies") as connection:
        if connection is None:
            return False
        families = {socket.AF_INET, *([socket.AF_INET6] if _IPV6_SYSCTLS.is_dir() else [])}
        desired = {(family, port) for family in families for port in ports}
        installed_policies = set(netlink_xfrm.list_block_policies(connection))
        _send(
            connection,
            [netlink_xfrm.set_block_policy(*key) for key in desired - installed_policies],
        )
        _send(
            connection,
            [netlink_xfrm.delete_block_policy(*key) for key in installed_policies - desired],
        )
        return bool(desired - installed_policies)


def _read_encrypted_vnis(table: str) -> set[int]:
    context = NftContext()
    try:
        output = context.run(f"list set inet {table} vnis", as_json=True)
    except FirewallFailed as error:
        if ENOENT_TEXT not in error.message:
            raise
        return set()
    finally:
        context.close()
    items = json.loads(output)["nftables"]
    return {int(vni) for item in items for vni in item.get("set", {}).get("elem", [])}


def _read_associations() -> XfrmConfig:
    with _open_xfrm_socket("read the IPsec states and policies") as connection:
        if connection is None:
            return XfrmConfig()
        states = netlink_xfrm.list_states(connection)
        return XfrmConfig(
            # The kernel creates a state without a key while it waits for one; skip it.
            states={key: secret for key, secret in states if secret},
            policies=dict(netlink_xfrm.list_policies(connection)),
        )


def _read_max_packets_sent() -> int:
    with _open_xfrm_socket("read the IPsec packet counters") as connection:
        return netlink_xfrm.max_packets_sent(connection) if connection is not None else 0


def _apply_change(change: XfrmConfigChange) -> None:
    with _open_xfrm_socket("update the IPsec states and policies") as connection:
        if connection is None:
            raise OSError(errno.EPROTONOSUPPORT, "the kernel does not support XFRM")
        for key, secret in change.states.items():
            try:
                connection.send(netlink_xfrm.add_state(key, secret))
            except NetlinkError as error:
                if error.errno != errno.EEXIST:
                    raise
                connection.send(netlink_xfrm.replace_state(key, secret))
        _send(connection, [netlink_xfrm.set_policy(*item) for item in change.policies.items()])
        _send(connection, [netlink_xfrm.delete_policy(path) for path in change.removed_policies])
        _send(connection, [netlink_xfrm.delete_state(key) for key in change.removed_states])


def _send(connection: NetlinkSocket, messages: Sequence[NetlinkMessage]) -> None:
    for start in range(0, len(messages), _BATCH_SIZE):
        connection.send(*messages[start : start + _BATCH_SIZE], ignore=NOT_FOUND_ERRNOS)


@contextmanager
def _open_xfrm_socket(action: str) -> Iterator[NetlinkSocket | None]:
    """Yield an XFRM socket, or None if the kernel lacks XFRM. Errors: NetworkFailed."""
    with translate_errors(action):
        try:
            connection = NetlinkSocket(NETLINK_XFRM)
        except OSError as error:
            if error.errno not in _UNSUPPORTED_ERRNOS:
                raise
            yield None
            return
        with closing(connection):
            yield connection
