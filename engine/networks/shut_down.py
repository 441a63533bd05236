"""Clean up the host's networking at daemon shutdown, unless containers still need it."""

from __future__ import annotations

from engine.networks.bridge import widen_gwbridge_routes
from engine.networks.env import NetworksEnv
from engine.networks.sandbox import INGRESS_SANDBOX, SYSTEM_SANDBOXES


async def shut_down(env: NetworksEnv) -> None:
    """Remove our nftables table, and our rules in other tables, if no sandbox is open.

    `restore` recreates them at the next startup. With `live-restore`, the HTTP gateway keeps
    running, so its sandbox is treated like a container's.
    Errors:  Internal.
    """
    removable_ids = {INGRESS_SANDBOX} if env.settings.current.live_restore else SYSTEM_SANDBOXES
    if any(sandbox.container_id not in removable_ids for sandbox in env.store.all_sandboxes()):
        await widen_gwbridge_routes(env)
        return
    for driver in reversed(env.drivers.all()):
        await driver.shut_down()
    await env.firewall.remove_table()
