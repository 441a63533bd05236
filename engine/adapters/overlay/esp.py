"""Encryption between nodes in the kernel: ESP through XFRM, enforced by nftables."""

from __future__ import annotations

import errno
import json
import secrets
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager

from engine.adapters.network import netlink_xfrm
from engine.adapters.network.host_links import translate_errors
from engine.adapters.network.netlink import NetlinkError, NetlinkMessage, NetlinkSocket
from engine.adapters.network.netlink_overlay import GONE
from engine.adapters.network.netlink_xfrm import NETLINK_XFRM
from engine.adapters.network.nftables import (
    ENOENT_TEXT,
    FirewallFailed,
    NftContext,
    run_in_current_namespace,
)
from engine.adapters.own_thread import in_own_thread
from engine.core.networks.nft_batch import delete_table_text
from engine.core.overlay.esp import Associations, AssociationsChange, guard_text

_BATCH = 128
_ABSENT = frozenset(
    {errno.EPROTONOSUPPORT, errno.EAFNOSUPPORT, errno.EOPNOTSUPP, errno.ENOPROTOOPT}
)
# Documentation addresses (RFC 5737, RFC 3849), which no host has.
_NOWHERE = {4: ("192.0.2.1", "192.0.2.2"), 6: ("2001:db8::1", "2001:db8::2")}
_TRIAL_KEY_BYTES = 36


class KernelEsp:
    """Fulfils `Encryption`, in the daemon's network namespace."""

    def __init__(self, table: str) -> None:
        self._table = table

    async def missing_support(self, version: int) -> str:
        """Return what the kernel lacks to encrypt over IPv4 or IPv6, "" if it can.

        The test creates an unused state and deletes it again.
        """
        return await in_own_thread(lambda: _lacks(version))

    async def guard(self, vnis: Collection[int], ports: Collection[int]) -> None:
        """Let packets of exactly these tunnels pass only if encrypted. Errors: Internal."""
        text = guard_text(self._table, vnis, ports) if vnis else delete_table_text(self._table)
        await in_own_thread(lambda: run_in_current_namespace(text))

    async def guarded_vnis(self) -> set[int]:
        """Return the VXLAN ids of guarded tunnels. Errors: Internal."""
        return await in_own_thread(lambda: _guarded(self._table))

    async def read_associations(self) -> Associations:
        """Return our states and policies. Errors: Internal."""
        return await in_own_thread(_present)

    async def max_packets_sent(self) -> int:
        """Return the highest packet count of our sending states. Errors: Internal."""
        return await in_own_thread(_most_sent)

    async def change(self, change: AssociationsChange) -> None:
        """Apply a change; entries to delete may be missing. Errors: Internal."""
        if change:
            await in_own_thread(lambda: _change(change))


def _lacks(version: int) -> str:
    source, target = _NOWHERE[version]
    key = source, target, secrets.randbelow(1 << 31) + 256
    try:
        connection = NetlinkSocket(NETLINK_XFRM)
    except OSError:
        return "its kernel has no IPsec (module xfrm_user)"
    try:
        connection.send(netlink_xfrm.add_state(key, secrets.token_bytes(_TRIAL_KEY_BYTES)))
        connection.send(netlink_xfrm.delete_state(key), ignore=GONE)
    except NetlinkError as error:
        if error.errno in {*_ABSENT, errno.ENOSYS}:
            return f"its kernel has no IPsec ESP with AES-GCM (modules esp{version}, gcm, seqiv)"
        return f"its kernel refuses IPsec ESP ({error.strerror})"
    finally:
        connection.close()
    return ""


def _guarded(table: str) -> set[int]:
    context = NftContext()
    try:
        text = context.run(f"list set inet {table} vnis", as_json=True)
    except FirewallFailed as error:
        if ENOENT_TEXT not in error.message:
            raise
        return set()
    finally:
        context.close()
    listed = json.loads(text)["nftables"]
    return {int(each) for item in listed for each in item.get("set", {}).get("elem", [])}


def _present() -> Associations:
    with _connected("read the encryption between nodes") as connection:
        if connection is None:
            return Associations()
        found = netlink_xfrm.states(connection)
        return Associations(
            # The kernel creates a state without a key while it waits for one; skip it.
            states={key: secret for key, secret in found if secret},
            policies=dict(netlink_xfrm.policies(connection)),
        )


def _most_sent() -> int:
    with _connected("read how much was encrypted") as connection:
        return netlink_xfrm.max_packets_sent(connection) if connection is not None else 0


def _change(change: AssociationsChange) -> None:
    with _connected("change the encryption between nodes") as connection:
        if connection is None:
            raise OSError(errno.EPROTONOSUPPORT, "there is no XFRM")
        for key, secret in change.states.items():
            try:
                connection.send(netlink_xfrm.add_state(key, secret))
            except NetlinkError as error:
                if error.errno != errno.EEXIST:
                    raise
                connection.send(netlink_xfrm.replace_state(key, secret))
        _send(connection, [netlink_xfrm.set_policy(*each) for each in change.policies.items()])
        _send(connection, [netlink_xfrm.delete_policy(path) for path in change.removed_policies])
        _send(connection, [netlink_xfrm.delete_state(key) for key in change.removed_states])


def _send(connection: NetlinkSocket, messages: Sequence[NetlinkMessage]) -> None:
    for start in range(0, len(messages), _BATCH):
        connection.send(*messages[start : start + _BATCH], ignore=GONE)


@contextmanager
def _connected(what: str) -> Iterator[NetlinkSocket | None]:
    """Open an XFRM socket, None if the kernel has no XFRM; translate errors of the block."""
    with translate_errors(what):
        try:
            connection = NetlinkSocket(NETLINK_XFRM)
        except OSError as error:
            if error.errno not in _ABSENT:
                raise
            yield None
            return
        try:
            yield connection
        finally:
            connection.close()
