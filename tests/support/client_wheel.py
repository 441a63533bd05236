"""Build the wheel skep-client from this checkout, and environments that can install it offline."""

from __future__ import annotations

import atexit
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

from tests.suite.namespaces import machine_network

LIBRARIES = ("h11", "msgspec", "pyyaml", "wsproto")
_REPOSITORY = Path(__file__).parents[2]
_BUILD = """
import pathlib, sys
from release.wheels import build_client_wheel
build_client_wheel(pathlib.Path.cwd(), pathlib.Path(sys.argv[1]))
"""


@cache
def build_wheel() -> Path:
    """Return the client's wheel. Unlike that of a release, it has no release.json."""
    folder = _make_folder()
    environment = os.environ | {"PYTHONPATH": "packaging"}
    command = [sys.executable, "-c", _BUILD, folder]
    subprocess.run(command, cwd=_REPOSITORY, env=environment, check=True)
    (wheel,) = folder.iterdir()
    return wheel


@cache
def download_libraries() -> Path:
    """Return a folder with the wheels of the client's libraries, and of nothing else."""
    folder = _make_folder()
    flags = ["-q", "--no-deps", "--dest", folder, "-c", _REPOSITORY / "constraints.txt"]
    with machine_network():
        subprocess.run([sys.executable, "-m", "pip", "download", *flags, *LIBRARIES], check=True)
    return folder


def create_empty_environment(folder: Path) -> Path:
    """Create a virtual environment, whose `pip` finds only those libraries; return its bin/."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    pip = folder / "bin/pip"
    pip.write_text(
        "#!/bin/sh\n"
        f"export PIP_NO_INDEX=1 PIP_NO_CACHE_DIR=1 PIP_FIND_LINKS={download_libraries()}\n"
        "export PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore\n"
        f'exec {sys.executable} -m pip --python {folder}/bin/python "$@"\n'
    )
    pip.chmod(0o755)
    return pip.parent


def hash_file(path: Path) -> str:
    """Return a file's SHA-256."""
    return hashlib.sha256(path.read_bytes()).hexdigest()


def _make_folder() -> Path:
    # Below build/, because the hosts of a test cluster may have a /tmp of their own.
    (_REPOSITORY / "build").mkdir(exist_ok=True)
    folder = tempfile.mkdtemp(prefix="wheels-", dir=_REPOSITORY / "build")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(folder)
