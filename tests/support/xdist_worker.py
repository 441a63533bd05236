"""A separate name, address pool and port for each xdist worker, so that tests do not clash."""

from __future__ import annotations

import os

from engine.settings import AddressPool

WORKER_NAME = os.environ.get("PYTEST_XDIST_WORKER", "gw0")
_WORKER = int(WORKER_NAME.removeprefix("gw"))

# Two daemons that look for a free subnet at the same moment may pick the same one.
POOL = AddressPool(f"10.{64 + 16 * (_WORKER % 8)}.0.0/12", 18)
POOL_FLAG = ("--default-address-pool", f"base={POOL.base},size={POOL.size}")
PORT = str(28080 + _WORKER)
