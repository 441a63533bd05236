"""A replication group of busybox members, whose roles are files in their volumes.

Slot 1 starts as the primary, and there is no election. Port 8008 serves the probes, and the slot's
number at `/`. Port 7000 sends the slot's number, and then echoes. Port 7001 promotes the member.
"""

from __future__ import annotations

from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.services import create_service, running_tasks, wait_for_tasks
from tests.support.waiting import wait_until

HTTP_PORT, ECHO_PORT = 8008, 7000
SCRIPT = f"""
cd /data
if [ ! -e index.html ]; then
    [ $SLOT = 1 ] && touch primary || touch synced
    echo 0 > lag; echo $SLOT > index.html
fi
nc -ll -p {ECHO_PORT} -e sh -c 'echo $SLOT; exec cat' &
nc -ll -p 7001 -e mv synced primary &
httpd -f -p {HTTP_PORT} &
trap exit TERM; wait
"""
LABELS = {
    "skep.stateful": "true",
    "skep.replication.primary": f"http://localhost:{HTTP_PORT}/primary",
    "skep.replication.synced": f"http://localhost:{HTTP_PORT}/synced",
    "skep.replication.lag": f"http://localhost:{HTTP_PORT}/lag",
    "skep.replication.switchover": "mv /data/primary /data/synced && nc $SKEP_CANDIDATE 7001",
}


def create_group(manager: Host, name: str, *flags: str) -> dict[int, dict]:
    """Create a group of three, and return its tasks by slot once their roles are known."""
    create_service(
        manager, name, "--replicas=3", "--replicas-max-per-node=1", "--env=SLOT={{.Task.Slot}}",
        f"--mount=src={name}-{{{{.Task.Slot}}}},dst=/data",
        *(f"--label={key}={value}" for key, value in LABELS.items()),
        *flags, "busybox", "sh", "-c", SCRIPT,
    )  # fmt: skip
    tasks = wait_for_tasks(manager, name, 3)
    expected = {1: "primary", 2: "synced", 3: "synced"}
    wait_until(lambda: read_roles(manager, name) == expected, "the roles", 60)
    return {task["Slot"]: task for task in tasks}


def read_roles(manager: Host, name: str) -> dict[int, str]:
    """Return `primary`, `synced`, `standby` or `unknown` for each running slot."""
    return {
        task["Slot"]: "synced" if status["IsSynced"] else status["Role"]
        for task in running_tasks(manager, name)
        if (status := task["Status"].get("Replication"))
    }


def set_role(task: dict, role: str) -> None:
    """Make a member `primary`, `synced` or `standby`. This needs no daemon."""
    data = Path(f"/proc/{task['Status']['ContainerStatus']['PID']}/root/data")
    (data / role).touch()
    for other in {"primary", "synced", "standby"} - {role}:
        (data / other).unlink(missing_ok=True)
