"""A confined worker runs no code from its new root."""

import colorsys
import os
import subprocess
import sys
from pathlib import Path

import pytest

WORKER = """
import sys
from engine.adapters.worker_root import confine_worker
confine_worker(sys.argv[1])
try:
    import colorsys
except ImportError:
    print("refused")
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_module_at_the_path_of_pythons_own_is_not_imported(tmp_path):
    planted = tmp_path / Path(colorsys.__file__).relative_to("/")
    planted.parent.mkdir(parents=True)
    planted.write_text("print('planted')")

    output = subprocess.check_output([sys.executable, "-c", WORKER, tmp_path], text=True)

    assert output == "refused\n"
