"""The script of docs/guides/ci.md, run by an unprivileged user on a machine outside the swarm."""

from __future__ import annotations

import os
import re
import shlex
import shutil

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import pin_local_image, running_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example

pytestmark = needs_hosts

NOBODY = 65534
# The one capability lets the user read a Python below /root. It opens no socket.
AS_NOBODY = (
    f"setpriv --reuid={NOBODY} --regid={NOBODY} --clear-groups "
    "--inh-caps=+dac_read_search --ambient-caps=+dac_read_search"
)
SERVE, CRASH = ["httpd", "-f", "-h", "/www"], ["sh", "-c", "exit 7"]


def load_images(nodes: Cluster) -> None:
    images = [
        ImageSpec(
            [f"site:{version}"],
            [busybox_layer(), make_layer([ImageFile("www/version", version.encode())])],
            {"Cmd": command, "Env": ["PATH=/bin"], "StopSignal": "KILL"},
        )
        for version, command in (("1", SERVE), ("2", SERVE), ("3", CRASH))
    ]
    for node in nodes:
        node.docker("load", stdin=docker_archive(images))


def run_as_nobody(laptop: Host, commands: str) -> str:
    setup = f"rm /run/skep.sock; unset DOCKER_HOST DOCKER_CONFIG; export HOME={shell.home(laptop)}"
    setup += " SKEP_TOKEN=$(cat ci.token) no_proxy='*'"
    command = f"{AS_NOBODY} timeout 100 bash -ec {shlex.quote(commands)}"
    return shell.run(laptop, f"{setup}; {command}", timeout_s=120)


@pytest.mark.timeout(300)
def test_script_with_only_a_context_releases_debugs_drains_and_recovers() -> None:
    with hosts_on_a_lan(4) as (*nodes, laptop):
        manager, home = nodes[0], shell.home(laptop)
        create_swarm(nodes, managers=1, heartbeat="5s")
        load_images(nodes)
        shell.run(manager, example("ci.md", "setup"))
        shutil.copy(shell.home(manager) / "ci.token", home)
        (home / "site.yml").write_text(example("ci.md", "site.yml", {"10m": "1s"}))
        os.chown(home, NOBODY, NOBODY)
        run_as_nobody(laptop, example("ci.md", "context", {"node1": manager.address}))

        output = run_as_nobody(laptop, example("ci.md", "script", {"node3": nodes[2].hostname}))

        assert re.search("^version 1 on [0-9a-f]{12}$", output, re.MULTILINE), output
        assert "the release failed with exit code 1" in output
        images = {
            name: [task["Spec"]["ContainerSpec"]["Image"] for task in running_tasks(manager, name)]
            for name in ("site_web", "site_queue")
        }
        image = pin_local_image(manager, "site:2")
        assert images == {"site_web": [image, image], "site_queue": [image]}
        assert {task["NodeID"] for task in running_tasks(manager, "site_web")} == {
            nodes[1].info()["NodeID"]
        }
        assert nodes[2].run("curl", "-s", f"http://{manager.address}:8080/version") == "2"
