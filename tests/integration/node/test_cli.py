"""End-to-end tests with the docker CLI."""

from __future__ import annotations

import json
import re
import subprocess
import urllib.request
from pathlib import Path

import pytest

from tests.integration.node.node import Node
from tests.integration.node.terminal import Terminal
from tests.support.waiting import wait_until


def test_run_prints_output_and_returns_the_exit_code(daemon: Node) -> None:
    result = daemon.docker("run", "--rm", "busybox", "sh", "-c", "echo out; echo err >&2; exit 3",
                         check=False)  # fmt: skip

    assert (result.returncode, result.stdout, result.stderr) == (3, "out\n", "err\n")


@pytest.mark.parametrize(
    ("command", "code"),
    [("/nosuch", 127), ("/etc/passwd", 126), ("/etc", 126)],
)
def test_run_of_an_unusable_command_exits_with_126_or_127(
    daemon: Node, command: str, code: int
) -> None:
    """`--rm` also removes the container that failed to start."""
    result = daemon.docker("run", "--rm", "busybox", command, check=False)

    assert code == result.returncode, result.stderr
    assert daemon.docker("ps", "-aq").stdout == ""


def test_interactive_shell_follows_terminal_resizes(daemon: Node) -> None:
    terminal = Terminal(
        ["docker", "-H", daemon.url, "run", "--rm", "-it", "busybox", "sh"], rows=30, columns=100
    )
    terminal.wait_for("# ")
    terminal.type("stty size\r")
    terminal.wait_for("30 100")
    terminal.resize(40, 120)
    terminal.wait_for("# ")

    def resize_settled() -> bool:
        terminal.type("stty size\r")
        terminal.wait_for("# ")
        terminal.type("stty size | sed s/^/size=/\r")
        terminal.wait_for("size=")
        terminal.wait_for("# ")
        return True

    assert resize_settled()
    terminal.type("stty size | grep -q '40 120' && echo is-resized\r")
    terminal.wait_for("is-resized")
    terminal.type("exit 7\r")

    assert terminal.finish() == 7


def test_stdin_and_eof_reach_the_container(daemon: Node) -> None:
    """With `docker run -i` in a pipe, a half-close ends cat and every byte is returned."""
    data = b"0123456789abcdef" * 65536

    result = subprocess.run(
        ["docker", "-H", daemon.url, "run", "--rm", "-i", "busybox", "cat"],
        input=data, capture_output=True, timeout=60, check=True,
    )  # fmt: skip

    assert data == result.stdout


def test_logs_follow_a_detached_container(daemon: Node) -> None:
    script = "for i in 1 2 3 4 5; do echo line $i; usleep 50000; done"
    ref = daemon.docker("run", "-d", "busybox", "sh", "-c", script).stdout.strip()

    followed = daemon.docker("logs", "-f", ref).stdout

    assert [f"line {i}" for i in range(1, 6)] == followed.splitlines()
    assert daemon.docker("logs", "--tail", "1", ref).stdout == "line 5\n"
    assert re.match(r"\d{4}-\d\d-\d\dT[\d:.]+Z line 1", daemon.docker("logs", "-t", ref).stdout)


def test_exec_on_a_terminal(daemon: Node) -> None:
    ref = daemon.docker("run", "-d", "busybox", "sleep", "1000").stdout.strip()
    terminal = Terminal(["docker", "-H", daemon.url, "exec", "-it", ref, "sh"])
    terminal.wait_for("# ")
    terminal.type("echo $((6*7))\r")
    terminal.wait_for("42")
    terminal.type("exit 5\r")

    assert terminal.finish() == 5


def test_exec_applies_user_workdir_and_env_and_returns_the_exit_code(daemon: Node) -> None:
    ref = daemon.docker("run", "-d", "busybox", "sleep", "1000").stdout.strip()

    result = daemon.docker("exec", "-u", "www", "-w", "/tmp", "-e", "A=b", ref, "sh", "-c",
                         "id -un; pwd; echo $A; exit 9", check=False)  # fmt: skip

    assert (result.returncode, result.stdout) == (9, "www\n/tmp\nb\n")


def test_exec_of_a_missing_command_exits_with_127(daemon: Node) -> None:
    ref = daemon.docker("run", "-d", "busybox", "sleep", "1000").stdout.strip()

    result = daemon.docker("exec", ref, "/nosuch", check=False)

    assert result.returncode == 127
    assert "no such file or directory" in result.stderr + result.stdout


def test_bind_mount_works_and_read_only_is_enforced(daemon: Node, tmp_path: Path) -> None:
    (tmp_path / "in").write_text("hello")

    output = daemon.docker("run", "--rm", "-v", f"{tmp_path}:/data", "busybox", "sh", "-c",
                          "cat /data/in; echo back > /data/out").stdout  # fmt: skip
    refused = daemon.docker("run", "--rm", "-v", f"{tmp_path}:/data:ro", "busybox", "touch",
                            "/data/x", check=False)  # fmt: skip

    assert output == "hello"
    assert (tmp_path / "out").read_text() == "back\n"
    assert refused.returncode == 1
    assert "Read-only file system" in refused.stderr


def test_named_volume_outlives_its_containers(daemon: Node) -> None:
    """`--rm` removes an anonymous volume but keeps a named one."""
    daemon.docker("run", "--rm", "-v", "kept:/v", "busybox", "sh", "-c", "echo data > /v/f")
    output = daemon.docker("run", "--rm", "-v", "kept:/v", "-v", "/anonymous", "busybox", "cat",
                          "/v/f").stdout  # fmt: skip
    volumes = daemon.docker("volume", "ls", "-q").stdout.split()
    daemon.docker("volume", "rm", "kept")

    assert output == "data\n"
    assert volumes == ["kept"]


def _published_port(daemon: Node, ref: str) -> str:
    return daemon.docker("port", ref, "80/tcp").stdout.splitlines()[0].rsplit(":", 1)[1]


def test_published_port_is_reachable_on_loopback(daemon: Node) -> None:
    script = "mkdir /www; echo it works > /www/index.html; httpd -f -p 80 -h /www"
    ref = daemon.docker("run", "-d", "-p", "127.0.0.1::80", "busybox", "sh", "-c",
                        script).stdout.strip()  # fmt: skip
    url = f"http://127.0.0.1:{_published_port(daemon, ref)}/"

    def is_serving() -> bool:
        try:
            with urllib.request.urlopen(url, timeout=2) as response:
                return bool(response.read() == b"it works\n")
        except OSError:
            return False

    wait_until(is_serving, f"{url} to answer")


def test_memory_limit_causes_an_oom_kill_with_exit_code_137(daemon: Node) -> None:
    result = daemon.docker("run", "--name", "hungry", "-m", "16m", "busybox", "sh", "-c",
                         "x=x; while true; do x=$x$x; done", check=False)  # fmt: skip
    state = daemon.inspect("hungry")["State"]

    assert isinstance(state, dict)
    assert (result.returncode, state["ExitCode"], state["OOMKilled"]) == (137, 137, True)


def test_on_failure_restart_policy_stops_after_max_retries(daemon: Node) -> None:
    """`on-failure:2` starts the container three times in all."""
    daemon.docker("run", "-d", "--name", "again", "--restart", "on-failure:2", "busybox", "sh",
                  "-c", "echo try; exit 1")  # fmt: skip

    def has_given_up() -> bool:
        container = daemon.inspect("again")
        state = container["State"]
        assert isinstance(state, dict)
        return container["RestartCount"] == 2 and state["Status"] == "exited"

    wait_until(has_given_up, "the policy to give up")

    assert daemon.docker("logs", "again").stdout == "try\n" * 3


def test_init_is_pid_1_and_read_only_root_refuses_writes(daemon: Node) -> None:
    """A tmpfs mount stays writable."""
    result = daemon.docker("run", "--rm", "--init", "--read-only", "--tmpfs", "/tmp", "busybox",
                         "sh", "-c", "cat /proc/1/comm; touch /tmp/a && echo tmp; touch /a",
                         check=False)  # fmt: skip

    assert result.returncode == 1
    assert result.stdout.splitlines() == ["docker-init", "tmp"]
    assert "Read-only file system" in result.stderr


def test_user_name_and_groups_are_resolved_in_the_image(daemon: Node) -> None:
    output = daemon.docker("run", "--rm", "-u", "www", "busybox", "id").stdout

    assert output.strip() == "uid=33(www) gid=33(www) groups=29(audio),33(www)"


def test_stop_kill_and_forced_removal(daemon: Node) -> None:
    """`stop` sends SIGTERM, `kill` sends SIGKILL, and only `rm -f` removes a running container."""
    trap = "trap 'exit 42' TERM; while true; do usleep 10000; done"
    graceful = daemon.docker("run", "-d", "busybox", "sh", "-c", trap).stdout.strip()
    killed = daemon.docker("run", "-d", "busybox", "sleep", "1000").stdout.strip()
    third = daemon.docker("run", "-d", "busybox", "sleep", "1000").stdout.strip()

    daemon.docker("stop", graceful)
    daemon.docker("kill", killed)
    refused = daemon.docker("rm", third, check=False)
    daemon.docker("rm", "-f", third)

    assert daemon.docker("inspect", "-f", "{{.State.ExitCode}}", graceful).stdout == "42\n"
    assert daemon.docker("inspect", "-f", "{{.State.ExitCode}}", killed).stdout == "137\n"
    assert "container is running" in refused.stderr
    assert "No such" in daemon.docker("inspect", third, check=False).stderr


def test_events_report_the_container_lifecycle_in_order(daemon: Node) -> None:
    clock = ("info", "-f", "{{.SystemTime}}")
    since = daemon.docker(*clock).stdout.strip()
    daemon.docker("run", "--rm", "--name", "told", "busybox", "true")
    until = daemon.docker(*clock).stdout.strip()

    lines = daemon.docker("events", "--since", since, "--until", until, "--filter",
                          "container=told", "--format", "{{json .}}").stdout  # fmt: skip
    actions = [json.loads(line)["Action"] for line in lines.splitlines()]

    assert actions == ["create", "attach", "start", "die", "destroy"]


def test_save_and_load_preserve_the_image_id(daemon: Node, tmp_path: Path) -> None:
    archive = tmp_path / "image.tar"
    daemon.docker("tag", "busybox", "round:trip")
    before = daemon.docker("image", "inspect", "-f", "{{.Id}}", "round:trip").stdout
    daemon.docker("save", "-o", str(archive), "round:trip")
    daemon.docker("rmi", "round:trip")

    loaded = daemon.docker("load", "-i", str(archive)).stdout

    assert loaded == "Loaded image: round:trip\n"
    assert before == daemon.docker("image", "inspect", "-f", "{{.Id}}", "round:trip").stdout
    daemon.docker("rmi", "round:trip")


def test_removing_all_containers_leaks_nothing(daemon: Node) -> None:
    """Mounts, links, namespaces, bundles and root file systems are all released."""
    daemon.docker("run", "--rm", "-p", "80", "-v", "/anonymous", "busybox", "true")
    daemon.docker("run", "-d", "busybox", "sleep", "1000")
    daemon.remove_containers()
    clean: dict[str, list[str]] = {name: [] for name in daemon.leftovers()}

    wait_until(lambda: daemon.leftovers() == clean, f"{daemon.leftovers()} to be released")


def test_ipc_host_shares_the_host_dev_shm(daemon: Node) -> None:
    """It also works on a host that has no /dev/mqueue mount."""
    output = daemon.docker("run", "--rm", "--ipc", "host", "busybox", "df", "/dev/shm").stdout

    assert "/dev/shm" in output


def test_inspect_shows_masked_paths_and_null_for_unset_limits(daemon: Node) -> None:
    """Tools compare these fields with their own request."""
    daemon.docker("create", "--name", "shown", "busybox")
    host_config = daemon.inspect("shown")["HostConfig"]

    assert isinstance(host_config, dict)
    assert "/proc/kcore" in host_config["MaskedPaths"]
    assert "/proc/sys" in host_config["ReadonlyPaths"]
    assert (host_config["MemorySwappiness"], host_config["PidsLimit"]) == (None, None)


def test_oom_of_a_child_is_reported_while_the_container_runs(daemon: Node) -> None:
    script = "tail /dev/zero; sleep 600"
    daemon.docker("run", "-d", "--name", "tight", "-m", "32m", "--memory-swap", "32m", "busybox",
                  "sh", "-c", script)  # fmt: skip

    def get_state() -> str:
        return daemon.docker(
            "inspect", "-f", "{{.State.Status}} {{.State.OOMKilled}}", "tight"
        ).stdout

    wait_until(lambda: get_state() == "running true\n", "the OOM kill")
    query = "events", "--until", "0s", "-f", "container=tight", "-f", "event=oom"
    # The client rounds the time down to a whole second.
    wait_until(lambda: "container oom" in daemon.docker(*query).stdout, "the event")


def test_container_has_its_files_before_and_after_it_runs(daemon: Node, tmp_path: Path) -> None:
    daemon.docker("create", "--name", "job", "-h", "box", "-w", "/srv/job", "busybox", "sh", "-c",
                  "cat input; readlink /etc/mtab")  # fmt: skip
    (tmp_path / "input").write_text("data\n")
    changes = daemon.docker("diff", "job").stdout

    daemon.docker("cp", str(tmp_path / "input"), "job:/srv/job/")
    output = daemon.docker("start", "-a", "job").stdout
    daemon.docker("cp", "job:/etc/hostname", str(tmp_path))

    assert changes == "A /srv\nA /srv/job\n"
    assert output == "data\n/proc/mounts\n"
    assert (tmp_path / "hostname").read_text() == "box\n"


def test_link_local_addresses_are_applied_and_others_refused(daemon: Node) -> None:
    flags = "--link-local-ip", "169.254.7.7", "--link-local-ip", "fe80::7"
    addresses = daemon.docker("run", "--rm", *flags, "busybox", "busybox", "ip", "address").stdout
    refused = daemon.docker("create", "--link-local-ip", "10.9.10.11", "busybox", check=False)

    assert "169.254.7.7/16" in addresses
    assert "fe80::7/64" in addresses
    assert "not link local: 10.9.10.11" in refused.stderr


def test_directory_without_devices_is_refused(daemon: Node, tmp_path: Path) -> None:
    result = daemon.docker("run", "--rm", "--device", str(tmp_path), "busybox", "true", check=False)

    assert "not a device node" in result.stderr


def test_classic_builder_runs_the_stages_command_for_an_empty_run(daemon: Node) -> None:
    dockerfile = b'FROM busybox\nCMD ["echo", "from-cmd"]\nRUN []\n'
    classic = {"DOCKER_BUILDKIT": "0"}

    built = daemon.docker("build", "--rm=false", "-t", "empty-run", "-", stdin=dockerfile,
                          environment=classic)  # fmt: skip
    daemon.docker("rmi", "empty-run")

    assert "\nfrom-cmd\n" in built.stdout
    assert "rm=false has no effect" in built.stdout
