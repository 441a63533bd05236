"""Write a swarm's services to a stack file, with its configs and readable secrets beside it."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from agent.core.migration.stack_file import attachments_of, stack_of
from agent.migration.daemon import Daemon
from protos.identity.durable import replace_file


def write_stack(old: Daemon, file: Path) -> list[str]:
    """Write files that only their owner can read; return remarks. Errors: Refused, OSError."""
    folder = file.with_name(f"{file.name}.files")
    services = old.get("/services")
    # The list of networks lacks the ids that the swarm has for `host` and `bridge`.
    targets = {each["Target"] for service in services for each in attachments_of(service["Spec"])}
    networks = [{**old.get(f"/networks/{each}"), "Id": each} for each in sorted(targets)]
    stack, files, remarks = stack_of(
        services, networks, old.get("/configs"), _secrets(old), folder.name
    )
    for name, content in files.items():
        folder.mkdir(mode=0o700, exist_ok=True)
        replace_file(folder / name, content)
    replace_file(file, f"{json.dumps(stack, indent=2, ensure_ascii=False)}\n".encode())
    return remarks


def _secrets(old: Daemon) -> dict[str, bytes]:
    """Return the secrets of this node's tasks, from their tmpfs: the API never returns one."""
    containers = Path(old.get("/info")["DockerRootDir"]) / "containers"
    found = {}
    for secret in old.get("/secrets"):
        with suppress(OSError):  # The task has ended, or this is not root.
            for file in containers.glob(f"*/mounts/secrets/{secret['ID']}"):
                found[secret["Spec"]["Name"]] = file.read_bytes()
    return found
