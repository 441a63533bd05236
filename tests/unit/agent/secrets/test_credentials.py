"""A node without leases does not pay for them."""

from __future__ import annotations

import subprocess
import sys


def test_node_imports_no_code_for_vault_before_its_first_lease() -> None:
    script = "import sys, agent.node_wiring; print(*sys.modules)"

    modules = subprocess.check_output([sys.executable, "-c", script], text=True).split()

    assert [name for name in modules if name.startswith(("vault", "agent.secrets.leases"))] == []
