"""The standby server's start."""

import subprocess
import sys


def test_server_imports_no_log_library_before_its_first_answer():
    code = "import sys, engine.standby.server; print(*sys.modules)"

    modules = subprocess.check_output([sys.executable, "-c", code], text=True).split()

    assert "structlog" not in modules
