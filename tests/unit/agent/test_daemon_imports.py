"""Access control costs a daemon without a policy nothing."""

import subprocess
import sys

GUARDS = (
    "api.access.fields",
    "engine.access",
    "engine.builder.access",
    "engine.containers.confinement",
    "engine.images.access",
)


def test_daemon_imports_no_guard():
    code = "import sys, agent.daemon, agent.node_wiring; print(*sys.modules)"

    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()

    assert [name for name in loaded if name.startswith(GUARDS)] == []
