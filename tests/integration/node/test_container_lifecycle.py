"""The lifecycle of real containers, through the docker CLI and docker-py."""

from __future__ import annotations

import io
import json
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.integration.node.node import Node
from tests.support.ports import free_port
from tests.support.waiting import wait_until

SLEEPER = ("busybox", "sleep", "1000")


def state_of(daemon: Node, ref: str) -> dict[str, object]:
    """Return the `State` of `docker inspect`."""
    state = daemon.inspect(ref)["State"]
    assert isinstance(state, dict)
    return state


def test_duplicate_name_is_refused(daemon: Node) -> None:
    """Scripts match on the message, and the failed create leaves nothing behind."""
    first = daemon.docker("create", "--name", "taken", "busybox").stdout.strip()

    refused = daemon.docker("create", "--name", "taken", "busybox", check=False)

    assert f'The container name "/taken" is already in use by container "{first}"' in refused.stderr
    assert daemon.docker("ps", "-aq", "--no-trunc").stdout.split() == [first]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--name", "../x"), "Invalid container name (../x)"),
        (("-m", "1m"), "Minimum memory limit allowed is 6MB"),
        (("--cpus", "999"), "Range of CPUs is from 0.01 to"),
        (("--cpuset-cpus", "0-4294967295"), "cpus"),
        (("--restart", "sometimes"), "restart policy"),
        (("--mount", "type=bind,src=/no/such/path,dst=/x"), "bind source path does not exist"),
        (("-v", "/etc:/x", "-v", "/usr:/x"), "Duplicate mount point: /x"),
        (("--cap-add", "NOSUCH"), "NOSUCH"),
        (("--security-opt", "nosuch=1"), "security-opt"),
        (("--pid", "container:nosuch"), "No such container: nosuch"),
        (("-w", "relative"), "needs to be an absolute path"),
        (("--stop-signal", "NOSUCH"), "invalid signal: NOSUCH"),
        (("--runtime", "nosuch"), "unknown or invalid runtime name: nosuch"),
        (("--log-driver", "nosuch"), "nosuch"),
        (("--log-opt", "nosuch=1"), "unknown log opt 'nosuch'"),
    ],
)
def test_invalid_create_reports_the_reason_and_leaves_nothing(
    daemon: Node, arguments: tuple[str, ...], message: str
) -> None:
    result = daemon.docker("create", *arguments, "-v", "/anonymous", "busybox", check=False)

    assert result.returncode != 0
    assert message in result.stderr
    assert daemon.docker("ps", "-aq").stdout == ""
    assert daemon.docker("volume", "ls", "-q").stdout == ""


@pytest.mark.parametrize("workdir", ["/proc/self/fd/7", "/proc/self/fd/../../self/fd/9"])
def test_workdir_cannot_be_a_leaked_file_descriptor(daemon: Node, workdir: str) -> None:
    """CVE-2024-21626."""
    result = daemon.docker("run", "--rm", "-w", workdir, "busybox", "true", check=False)

    assert result.returncode == 125
    assert daemon.docker("ps", "-aq").stdout == ""


def test_new_container_inherits_no_file_descriptors(daemon: Node) -> None:
    """CVE-2016-9962, CVE-2024-21626: only 0, 1, 2 and the descriptor of `ls` are open."""
    output = daemon.docker("run", "--rm", "busybox", "sh", "-c", "ls /proc/self/fd | wc -l").stdout

    assert int(output) <= 4


def test_wait_returns_the_exit_code_of_running_and_stopped_containers(daemon: Node) -> None:
    ref = daemon.docker("run", "-d", "busybox", "sh", "-c", "usleep 200000; exit 7").stdout.strip()

    assert daemon.docker("wait", ref).stdout == "7\n"
    assert daemon.docker("wait", ref).stdout == "7\n"


def test_pause_and_unpause(daemon: Node) -> None:
    """`ps` shows the paused state, and exec is refused until the container is unpaused."""
    ref = daemon.docker("run", "-d", *SLEEPER).stdout.strip()

    daemon.docker("pause", ref)
    paused = daemon.docker("ps", "--format", "{{.Status}}").stdout
    refused = daemon.docker("exec", ref, "true", check=False)
    daemon.docker("unpause", ref)

    assert "(Paused)" in paused
    assert "is paused" in refused.stderr
    assert state_of(daemon, ref)["Status"] == "running"


def test_paused_container_can_be_stopped(daemon: Node) -> None:
    """The signal stays pending until the process is thawed."""
    ref = daemon.docker("run", "-d", *SLEEPER).stdout.strip()
    daemon.docker("pause", ref)

    daemon.docker("stop", "-t", "1", ref)

    assert state_of(daemon, ref)["Status"] == "exited"


def test_rename_and_restart_keep_the_id_and_the_writable_layer(daemon: Node) -> None:
    script = "cat /mark; echo x >> /mark; exec sleep 1000"
    ref = daemon.docker("run", "-d", "--name", "before", "busybox", "sh", "-c", script)
    wait_until(
        lambda: daemon.docker("exec", "before", "cat", "/mark", check=False).stdout == "x\n",
        "the first mark",
    )

    daemon.docker("rename", "before", "after")
    daemon.docker("restart", "-t", "0", "after")

    wait_until(lambda: daemon.docker("logs", "after").stdout == "x\n", "the mark to be seen")
    assert ref.stdout.strip() == daemon.inspect("after")["Id"]


def test_ps_filters_select_the_matching_containers(daemon: Node) -> None:
    running = daemon.docker("run", "-d", "--name", "web-1", "-l", "tier=front", *SLEEPER).stdout
    stopped = daemon.docker("create", "--name", "db-1", "-l", "tier=back", "busybox").stdout

    def list_ids(*filters: str) -> list[str]:
        arguments = [word for condition in filters for word in ("--filter", condition)]
        return daemon.docker("ps", "-aq", "--no-trunc", *arguments).stdout.split()

    assert [running.strip()] == list_ids("name=web")
    assert [stopped.strip()] == list_ids("status=created")
    assert [stopped.strip()] == list_ids("label=tier=back")
    assert [stopped.strip(), running.strip()] == list_ids("ancestor=busybox")
    assert [stopped.strip()] == list_ids("since=web-1")
    assert [running.strip()] == list_ids("before=db-1", "network=bridge")
    assert daemon.docker("ps", "--filter", "nosuch=1", check=False).returncode != 0


def test_volumes_from_and_copy_up(daemon: Node) -> None:
    """A new volume gets the image's content, and `--volumes-from` shares it."""
    daemon.docker("create", "--name", "owner", "-v", "/etc", "busybox")
    daemon.docker("start", "owner")

    output = daemon.docker("run", "--rm", "--volumes-from", "owner:ro", "busybox", "sh", "-c",
                          "grep -c www /etc/passwd; touch /etc/x", check=False)  # fmt: skip
    daemon.docker("rm", "-fv", "owner")

    assert output.stdout == "1\n"
    assert "Read-only" in output.stderr
    assert daemon.docker("volume", "ls", "-q").stdout == ""


def test_joined_namespaces_are_shared(daemon: Node) -> None:
    """`--net` and `--pid container:X` share the hosts file, host name and processes."""
    ref = daemon.docker("run", "-d", "--name", "base", "--ipc", "shareable", *SLEEPER).stdout

    output = daemon.docker("run", "--rm", "--net", "container:base", "--pid", "container:base",
                          "--ipc", "container:base", "busybox", "sh", "-c",
                          "hostname; ps | grep -c '[s]leep 1000'; grep -c $(hostname) /etc/hosts",
                          ).stdout  # fmt: skip

    assert output.split() == [ref[:12], "1", "1"]


def test_prune_removes_only_stopped_containers(daemon: Node) -> None:
    running = daemon.docker("run", "-d", *SLEEPER).stdout.strip()
    stopped = daemon.docker("create", "busybox").stdout.strip()

    output = daemon.docker("container", "prune", "-f").stdout

    assert stopped in output
    assert daemon.docker("ps", "-aq", "--no-trunc").stdout.split() == [running]


def test_concurrent_runs_with_published_ports_succeed_and_leak_nothing(daemon: Node) -> None:

    def run_echo(number: int) -> str:
        return daemon.docker("run", "--rm", "-p", "80", "busybox", "echo", str(number)).stdout

    with ThreadPoolExecutor(8) as pool:
        output = list(pool.map(run_echo, range(16)))

    assert [f"{number}\n" for number in range(16)] == output
    clean: dict[str, list[str]] = {name: [] for name in daemon.leftovers()}
    wait_until(lambda: daemon.leftovers() == clean, f"{daemon.leftovers()} to be released")


def test_start_fails_cleanly_if_the_port_is_allocated(daemon: Node) -> None:
    """The container can start once the port is free."""
    published = f"127.0.0.1:{free_port()}:80"
    daemon.docker("run", "-d", "--name", "first", "-p", published, *SLEEPER)

    refused = daemon.docker("run", "--name", "second", "-p", published, *SLEEPER, check=False)
    daemon.docker("rm", "-f", "first")
    daemon.docker("start", "second")

    assert refused.returncode == 125
    assert "port is already allocated" in refused.stderr
    assert state_of(daemon, "second")["Running"] is True


def test_inspect_has_the_fields_that_cli_templates_read(daemon: Node) -> None:
    ref = daemon.docker("run", "-d", "-v", "/v", "-p", "80", "-e", "A=b", *SLEEPER).stdout.strip()
    text = daemon.docker(
        "inspect", "-s", "-f",
        "{{.Name}} {{.State.Running}} {{.HostConfig.NetworkMode}} {{.SizeRootFs}} "
        "{{(index .Mounts 0).Destination}} {{index .Config.Env 0}} "
        "{{.NetworkSettings.Networks.bridge.IPAddress}}", ref,
    ).stdout  # fmt: skip

    name, running, mode, size, mount, env, address = text.split()
    assert (running, mode, mount, env) == ("true", "bridge", "/v", "A=b")
    assert name.startswith("/")
    assert int(size) > 0
    assert address.count(".") == 3


def test_stop_of_an_auto_remove_container_succeeds(daemon: Node) -> None:
    ref = daemon.docker("run", "-d", "--rm", *SLEEPER).stdout.strip()

    daemon.docker("stop", "-t", "0", ref)

    wait_until(lambda: daemon.docker("ps", "-aq").stdout == "", "the container to be removed")


def test_container_list_json_has_the_reference_fields(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "shown", "-p", "80", *SLEEPER)
    raw = subprocess.run(
        ["curl", "-s", "--unix-socket", str(daemon.socket), "http://x/v1.43/containers/json"],
        capture_output=True, check=True, timeout=20,
    ).stdout  # fmt: skip

    (row,) = json.loads(raw)
    assert row["Names"] == ["/shown"]
    assert (row["State"], row["Command"]) == ("running", "sleep 1000")
    assert {port["PrivatePort"] for port in row["Ports"]} == {80}
    assert "Health" not in row


def test_short_bind_syntax_creates_the_missing_source(daemon: Node, tmp_path: Path) -> None:
    daemon.docker("run", "--rm", "-v", f"{tmp_path}/made/deep:/x", "busybox", "touch", "/x/y")

    assert (tmp_path / "made" / "deep" / "y").exists()


def test_dockerenv_exists_but_is_not_part_of_the_diff(daemon: Node) -> None:
    """/.dockerenv is empty, is never committed, and is not recreated once it is deleted."""
    output = daemon.docker("run", "--rm", "busybox", "stat", "-c", "%a %u:%g %s", "/.dockerenv")
    daemon.docker("run", "--name", "marked", "busybox", "sh", "-c", "rm /.dockerenv; touch /new")

    assert output.stdout.strip() == "755 0:0 0"
    assert daemon.docker("diff", "marked").stdout == "A /new\n"
    daemon.docker("start", "-a", "marked")
    exported = b"".join(daemon.api().containers.get("marked").export())  # type: ignore[arg-type]  # bytes, whatever the stubs say
    with tarfile.open(fileobj=io.BytesIO(exported)) as tar:
        assert ".dockerenv" not in tar.getnames()
