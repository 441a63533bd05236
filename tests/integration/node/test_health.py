"""Health checks of real containers, as `docker ps` and `docker events` show them."""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path

import pytest

from tests.integration.application.images import save_database
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

CHECK = ("--health-cmd", "cat /ok", "--health-interval", "50ms", "--health-retries", "2")
SLEEPER = ("busybox", "sleep", "1000")


def health_of(daemon: Node, ref: str) -> dict[str, object]:
    """Return `State.Health` of `docker inspect`."""
    state = daemon.inspect(ref)["State"]
    assert isinstance(state, dict)
    health = state["Health"]
    assert isinstance(health, dict)
    return health


def wait_for_health(daemon: Node, ref: str, status: str) -> None:
    """Wait until the container has this health status."""
    wait_until(lambda: health_of(daemon, ref)["Status"] == status, f"{ref} to be {status}")


def list_event_actions(daemon: Node, ref: str, kind: str) -> list[str]:
    """Return the actions of the container's past events of one kind."""
    client = daemon.api()
    try:
        filters = {"container": [ref], "event": [kind]}
        stream = client.events(since=0, until=int(time.time()) + 1, filters=filters, decode=True)
        return [event["Action"] for event in stream]
    finally:
        client.close()


def test_health_status_follows_the_probe_results(daemon: Node) -> None:
    """Failed retries make it unhealthy and one success healthy, in ps, filters and events."""
    daemon.docker("run", "-d", "--name", "ill", *CHECK, *SLEEPER)
    wait_for_health(daemon, "ill", "unhealthy")
    health_log = health_of(daemon, "ill")["Log"]
    daemon.docker("exec", "ill", "touch", "/ok")
    wait_for_health(daemon, "ill", "healthy")
    daemon.docker("exec", "-d", "ill", "sleep", "1000")
    own_execs = daemon.inspect("ill")["ExecIDs"]

    status = daemon.docker("ps", "--filter", "health=healthy", "--format", "{{.Status}}").stdout
    none = daemon.docker("ps", "-q", "--filter", "health=unhealthy").stdout
    actions = list_event_actions(daemon, "ill", "health_status")

    assert isinstance(health_log, list)
    assert "can't open '/ok'" in health_log[0]["Output"]
    assert health_log[0]["ExitCode"] == 1
    assert "(healthy)" in status
    assert none == ""
    assert actions == ["health_status: unhealthy", "health_status: healthy"]
    assert isinstance(own_execs, list)
    assert len(own_execs) == 1, "probes must not be listed as execs"


def test_hanging_probe_is_killed_and_counts_as_a_failure(daemon: Node) -> None:
    """The message is Docker's, and the probe's children are killed too."""
    daemon.docker(
        "run", "-d", "--name", "slow", "--health-cmd", "echo begun; sleep 777 & wait",
        "--health-interval", "1s", "--health-timeout", "300ms", "--health-retries", "1",
        *SLEEPER,
    )  # fmt: skip
    wait_for_health(daemon, "slow", "unhealthy")

    result = json.loads(json.dumps(health_of(daemon, "slow")["Log"]))[0]

    assert result["ExitCode"] == -1
    assert result["Output"].startswith("Health check exceeded timeout (300ms): begun")
    wait_until(
        lambda: "sleep 777" not in daemon.docker("top", "slow").stdout, "the probe to be gone"
    )


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("flags", "hang"),
    [
        ([], "(sleep 777; :) | (sleep 777; :) | grep ok || exit 1"),
        # This parent never collects its child, which always passes to the first process.
        (["--init"], "sleep 777 & exec sleep 777"),
    ],
)
def test_killed_probe_does_not_crash_postgres(daemon: Node, flags: list[str], hang: str) -> None:
    daemon.docker("load", stdin=save_database("postgres"))
    probe = f"test ! -e /tmp/hang || {{ {hang}; }}; pg_isready -h 127.0.0.1"
    daemon.docker(
        "run", "-d", "--name", "db", *flags, "-e", "POSTGRES_PASSWORD=secret",
        "--health-cmd", probe, "--health-interval", "200ms", "--health-timeout", "2s",
        "postgres:17",
    )  # fmt: skip
    wait_until(lambda: health_of(daemon, "db")["Status"] == "healthy", "the server", 100)

    daemon.docker("exec", "db", "touch", "/tmp/hang")
    wait_for_health(daemon, "db", "unhealthy")
    daemon.docker("exec", "db", "rm", "/tmp/hang")
    wait_for_health(daemon, "db", "healthy")

    assert "terminating any other" not in daemon.docker("logs", "db").stderr
    assert "sleep 777" not in daemon.docker("top", "db").stdout


def test_health_is_starting_before_the_first_probe_and_unhealthy_after_a_stop(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "new", "--health-cmd", "true", *SLEEPER)
    starting = daemon.docker("ps", "--format", "{{.Status}}").stdout

    daemon.docker("kill", "new")

    assert "(health: starting)" in starting
    assert health_of(daemon, "new")["Status"] == "unhealthy"


def test_no_healthcheck_flag_disables_the_probe(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "off", "--no-healthcheck", *SLEEPER)

    state = daemon.inspect("off")["State"]

    assert isinstance(state, dict)
    assert "Health" not in state


def test_probing_resumes_after_a_daemon_crash(killable_daemon: Node) -> None:
    """The status is persisted, and the new daemon runs the next probes."""
    killable_daemon.docker("run", "-d", "--name", "ill", *CHECK, *SLEEPER)
    wait_for_health(killable_daemon, "ill", "unhealthy")

    killable_daemon.kill()
    killable_daemon.start()

    assert health_of(killable_daemon, "ill")["Status"] == "unhealthy"
    killable_daemon.docker("exec", "ill", "touch", "/ok")
    wait_for_health(killable_daemon, "ill", "healthy")


def test_full_exec_root_leaves_the_health_as_it_was(daemon: Node) -> None:
    """With each further page of room, a later step of the probe fails."""
    check = ("--health-cmd", "until test -e /go; do sleep 0.1; done", "--health-timeout", "1h")
    check += ("--health-interval", "50ms", "--health-retries", "1")
    container_id = daemon.docker("run", "-d", *check, *SLEEPER).stdout.strip()
    execs = daemon.root / "exec/containers" / container_id / "exec"

    def count_probes() -> int:
        return len(list_event_actions(daemon, container_id, "exec_start"))

    # The first probe waits, so that the mount hides the files of no probe that is starting.
    wait_until(lambda: any(execs.glob("*/monitor.json")), "the first probe")
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4k", "tmpfs", execs], check=True)
    try:
        Path(f"/proc/{daemon.inspect(container_id)['State']['Pid']}/root/go").touch()
        for size in ("4k", "8k", "12k", "16k", "1m"):
            subprocess.run(["mount", "-o", f"remount,size={size}", execs], check=True)
            enough = count_probes() + 2
            wait_until(lambda enough=enough: count_probes() >= enough, "two more probes")

        events = list_event_actions(daemon, container_id, "health_status")
        assert events == ["health_status: healthy"]
        assert "container.probe_not_run" in daemon.log.read_text()
    finally:
        subprocess.run(["umount", "--lazy", execs], check=True)
