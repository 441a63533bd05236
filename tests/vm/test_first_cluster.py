"""The manual's first session and a rotation, on Debian's kernel with systemd and cgroup v2."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.manual.pages import ROOT, example

# The guest's root directory is an overlay, which cannot hold the containers' own overlays.
_DISK = "mount -t tmpfs disk /var/lib\n"
_ROTATION = """
skep rollout status --watch web
docker service update -q --label-add skep.rollout.strategy=rolling web
echo Hola | skep secret rotate greeting -
curl -s 'http://10.199.0.12:8080/?[1-6]'
docker info --format 'cgroups: {{.CgroupVersion}}'
until skep status --strict; do sleep 5; done
make down
"""


@pytest.mark.timeout(3000)
def test_manual_releases_a_canary_and_a_rotation_reaches_every_task():
    # An emulated machine is too slow for three managers, and for the default heartbeat.
    changes = {
        "make cluster  ": "make cluster SKEP_CLUSTER_MANAGERS=1  ",
        "echo Bonjour": "docker swarm update --dispatcher-heartbeat 2m\necho Bonjour",
        "make down  ": _ROTATION,
        "=canary ": "=canary --label skep.rollout.bake=1s --label skep.rollout.min-requests=0 ",
    }
    script = example("installation.md", "first-cluster", changes)
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"

    result = subprocess.run(
        ["unshare", "-m", "bash", "-ec", _DISK + script],
        cwd=ROOT, env={**os.environ, "PATH": path}, stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip

    output = result.stdout
    assert result.returncode == 0, output
    assert sorted(re.findall(r"Bonjour from version (\d)", output)) == list("11111122"), output
    assert output.count("Hola from version 2") == 6, output
    assert "cgroups: 2\n" in output
    assert "Nothing is wrong." in output
