"""A renamed volume stops a real deploy, and a renamed server keeps its port and its data."""

from __future__ import annotations

import re
import sys

from tests.integration.node.terminal import Terminal
from tests.manual import shell
from tests.support.waiting import wait_until

_FILE = """
services:
  {service}:
    image: busybox
    command: [sh, -c, "echo {service} >>/data/index.html; exec httpd -f -h /data"]
    stop_signal: KILL
    ports: ["8080:80"]
    volumes: ["{volume}:/data"]
    deploy: {{update_config: {{monitor: 300ms}}}}
volumes:
  {volume}:
"""


def test_renamed_volume_needs_consent_and_a_renamed_server_keeps_its_port(swarm) -> None:
    host = swarm[0]
    file = shell.home(host) / "notes.yaml"
    flags = f"--resolve-image never --prune -c {file} notes"

    def wait_for_page(*lines: str) -> None:
        curl = "curl", "-sm5", "http://127.0.0.1:8080"
        wait_until(lambda: host.run(*curl, check=False).split() == [*lines], "the page")

    for service in ("web", "site"):
        file.write_text(_FILE.format(service=service, volume="old"))
        shell.run(host, f"skep stack deploy {flags}")
    file.write_text(_FILE.format(service="site", volume="new"))

    refusal = shell.run(host, f"skep stack deploy --queue --detach {flags}", exit_code=1)
    (name,) = re.findall(r"--accept (data:site:\w+)", refusal)
    assert name in shell.run(host, f"skep stack plan --fail-on-hazards {flags}", exit_code=1)
    shell.run(host, f"skep stack plan --fail-on-hazards --accept {name} {flags}")
    wait_for_page("web", "site")

    skep = [sys.executable, "-m", "agent", "-H", host.url]
    terminal = Terminal([*skep, "stack", "deploy", "--detach", *flags.split()])
    try:
        terminal.wait_for(f"Accept {name}?", 60)
        terminal.type("y\n")
        terminal.wait_for("Deploying revision 3", 60)
    finally:
        terminal.close()
    wait_for_page("site")
