"""A rolled-back image leaves no home, and its volume goes with its task unless it has content."""

from __future__ import annotations

import pytest

from skep.api.anonymous_volumes import build_anonymous_volume_name
from tests.manual import shell
from tests.support.waiting import wait_until

_FILE = """
services:
  db:
    image: {image}
    command: [sh, -c, "echo row >/full/rows && exit 1; touch /up; exec sleep 999"]
    healthcheck: {{test: [CMD, test, -e, /up], interval: 200ms, retries: 100}}
    stop_signal: KILL
    deploy:
      update_config: {{monitor: 300ms}}
      placement: {{constraints: ["node.hostname=={hostname}"]}}
"""


@pytest.mark.slow
def test_rolled_back_image_leaves_only_a_volume_with_content(swarm) -> None:
    host = swarm[0]
    file = shell.home(host) / "stray.yaml"
    kept, empty, full = (
        build_anonymous_volume_name("stray_db", 1, path) for path in ("/kept", "/empty", "/full")
    )

    def deploy(image: str, volumes: str, exit_code: int) -> None:
        shell.run(host, f"printf 'FROM busybox\\nVOLUME {volumes}\\n' | docker build -t {image} -")
        file.write_text(_FILE.format(image=image, hostname=host.hostname))
        shell.run(host, f"skep stack deploy --resolve-image never -c {file} stray", exit_code)

    def list_volumes() -> set[str]:
        return {*shell.run(host, "docker volume ls -q").split()} & {kept, empty, full}

    deploy("stray:1", "/kept", 0)
    deploy("stray:2", "/kept /empty /full", 1)

    homes = shell.run(host, "skep volume homes")
    assert [name for name in (kept, empty, full) if name in homes] == [kept]
    shell.run(host, "docker stack rm stray")
    wait_until(lambda: not shell.run(host, "docker ps -aqf name=stray_db").strip(), "the removal")
    wait_until(lambda: list_volumes() == {kept, full}, "the removal of the empty volume")
