"""Write a project's files, and list the volumes that its stack leaves."""

from __future__ import annotations

from tests.manual import shell

AT_ONCE = "{parallelism: 0, monitor: 100ms}"
QUICK = f"update_config: {AT_ONCE}, rollback_config: {AT_ONCE}"


def list_volumes(*hosts):
    return {volume["Name"] for host in hosts for volume in host.get("/volumes")["Volumes"]}


def write(host, files):
    for name, text in files.items():
        path = shell.home(host) / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
