"""Ansible and OpenTofu: a second run must find nothing to change."""

from __future__ import annotations

import re
import shutil
from functools import partial

from tests.clients.machine import IMAGE, JOBS, PROGRAMS, WEB_SERVER, Machine
from tests.support.waiting import wait_until

DOCKERFILE = f"FROM {IMAGE}\nRUN echo built >/tmp/built\n"


def wait_for_page(machine: Machine, port_and_path: str, text: str) -> None:
    url = f"http://{machine.host.address}:{port_and_path}"
    wait_until(lambda: machine.fetch(url) == text, f"{text!r} at {url}", 60)


def test_ansible_deploys_and_then_changes_nothing(machine: Machine) -> None:
    machine.write("context/Dockerfile", DOCKERFILE)

    def play(*flags: str) -> list[str]:
        """Return the modules of the tasks that changed something."""
        output = machine.run("ansible-playbook", *flags, JOBS / "ansible/deploy.yml")
        return re.findall(r"TASK \[community\.docker\.(\w+)\] \*+\nchanged", output)

    assert len(play()) == 13
    wait_for_page(machine, "8081/built", "built\n")
    wait_for_page(machine, "8081/copied", "copied\n")
    wait_for_page(machine, "8082/page", "configured")
    assert play() == []
    assert play("--check") == []


def test_opentofu_applies_updates_and_destroys(machine: Machine) -> None:
    machine.write("context/Dockerfile", DOCKERFILE)
    shutil.copy(JOBS / "opentofu/main.tf", machine.home)
    # The provider's address has the host of the other public registry.
    (plugins,) = (PROGRAMS / "conda/env/plugins").iterdir()
    main = (machine.home / "main.tf").read_text()
    machine.write("main.tf", main.replace('"hashicorp/', f'"{plugins.name}/hashicorp/'))
    tofu = partial(
        machine.run,
        "tofu",
        TF_VAR_image=IMAGE,
        TF_VAR_web_server=WEB_SERVER,
        TF_CLI_ARGS="-no-color",
    )
    tofu("init", f"-plugin-dir={plugins.parent}")

    for page in ("first", "second"):
        tofu("apply", "-auto-approve", TF_VAR_page=page)
        wait_for_page(machine, "8083/page", page)
        wait_for_page(machine, "8084/page", page)
        tofu("plan", "-detailed-exitcode", TF_VAR_page=page)
    tofu("destroy", "-auto-approve", TF_VAR_page=page)

    for kind in ("service", "secret", "config", "volume"):
        assert machine.docker(kind, "ls", "-q") == ""
