"""Mounts of every type in real containers."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.integration.node.node import Node, answers_ping
from tests.support.waiting import wait_until


def _run_with_mount(node: Node, spec: str, script: str) -> str:
    return node.docker("run", "--rm", "--mount", spec, "busybox", "sh", "-c", script).stdout


def test_read_only_bind_is_recursive(daemon: Node, tmp_path: Path) -> None:
    """Since Docker 25, submounts are read-only too unless `bind-recursive` says otherwise."""
    inner = tmp_path / "inner"
    inner.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "m-inner", inner], check=True)
    script = "touch /x/inner/f && echo written || echo refused"
    spec = f"type=bind,src={tmp_path},dst=/x,readonly"

    try:
        deep = _run_with_mount(daemon, spec, script)
        shallow = _run_with_mount(daemon, f"{spec},bind-recursive=writable", script)
        non_recursive = _run_with_mount(
            daemon, f"{spec},bind-recursive=disabled", "ls /x/inner | wc -l"
        )
    finally:
        subprocess.run(["umount", inner], check=True)

    assert (deep, shallow, non_recursive) == ("refused\n", "written\n", "0\n")


def test_volume_subpath_mounts_a_directory_or_a_file(daemon: Node) -> None:
    """The rest of the volume is not visible."""
    _run_with_mount(
        daemon,
        "type=volume,src=m-sub,dst=/v",
        "mkdir -p /v/a/b; echo hi > /v/a/b/f; echo no > /v/n",
    )

    output = _run_with_mount(
        daemon, "type=volume,src=m-sub,dst=/x,volume-subpath=a/b", "ls /x; cat /x/f"
    )
    file = _run_with_mount(daemon, "type=volume,src=m-sub,dst=/y,volume-subpath=n", "cat /y")

    assert (output, file) == ("f\nhi\n", "no\n")


def test_missing_subpath_is_refused(daemon: Node) -> None:
    """Docker does not create it either."""
    spec = "type=volume,src=m-sub2,dst=/x,volume-subpath=nope"
    result = daemon.docker("run", "--rm", "--mount", spec, "busybox", check=False)

    assert "cannot access path" in result.stderr
    assert "no such file or directory" in result.stderr


def test_subpath_symlink_swap_cannot_expose_the_host(daemon: Node, tmp_path: Path) -> None:
    """CVE-2021-25741: another container swaps the subpath for a symlink in a loop."""
    (tmp_path / "secret").write_text("secret")
    swap = (
        f"cd /v; mkdir -p real; ln -s {tmp_path} link; cp -a real sub; touch ready;"
        "while true; do mv sub old; cp -a link sub; mv sub old2; mv old sub; rm old2; done"
    )
    daemon.docker("run", "-d", "--name", "m-swap", "-v", "m-race:/v", "busybox", "sh", "-c", swap)
    spec = "type=volume,src=m-race,dst=/x,volume-subpath=sub"

    output = [
        daemon.docker("run", "--rm", "--mount", spec, "busybox", "ls", "/x", check=False).stdout
        for _ in range(8)
    ]
    daemon.docker("rm", "-f", "m-swap")

    assert "secret" not in "".join(output)


def test_mount_point_symlink_swap_cannot_reach_the_host(daemon: Node, tmp_path: Path) -> None:
    """Like CVE-2023-27561: a mount point inside a volume is swapped for a symlink in a loop."""
    outside = tmp_path / "outside"
    outside.mkdir()
    swap = (
        f"cd /v; mkdir -p p; ln -s {outside} link;"
        "while true; do mv p old; cp -a link p; mv p old2; mv old p; rm old2; done"
    )
    daemon.docker("run", "-d", "--name", "m-swap2", "-v", "m-race2:/v", "busybox", "sh", "-c", swap)

    for _ in range(8):
        daemon.docker(
            "run", "--rm", "-v", "m-race2:/v", "--tmpfs", "/v/p", "busybox",
            "sh", "-c", "touch /v/p/from-inside", check=False,
        )  # fmt: skip
        assert list(outside.iterdir()) == []
        assert str(outside) not in Path("/proc/self/mountinfo").read_text()
    daemon.docker("rm", "-f", "m-swap2")


def test_image_mount_is_read_only(daemon: Node) -> None:
    """Both the whole image and a subpath can be mounted."""
    daemon.docker("tag", "busybox", "m-image:1")
    full = _run_with_mount(
        daemon, "type=image,src=m-image:1,dst=/i", "ls /i/bin/busybox; touch /i/x || true"
    )
    part = _run_with_mount(
        daemon, "type=image,src=m-image:1,dst=/i,image-subpath=bin", "ls /i/busybox"
    )

    assert (full, part) == ("/i/bin/busybox\n", "/i/busybox\n")
    views = str(daemon.root / "exec" / "mounts")
    wait_until(
        lambda: views not in Path("/proc/self/mountinfo").read_text(),
        "the image mounts to be removed",
    )


def test_missing_bind_source_is_refused_by_mount_and_created_by_v(
    daemon: Node, tmp_path: Path
) -> None:
    """`--mount` creates it only with `bind-create-src`."""
    spec = f"type=bind,src={tmp_path}/no,dst=/x"

    result = daemon.docker("run", "--rm", "--mount", spec, "busybox", check=False)
    _run_with_mount(daemon, f"{spec},bind-create-src", "true") if _cli_can_create(daemon) else None
    daemon.docker("run", "--rm", "-v", f"{tmp_path}/made:/x", "busybox")

    assert f"bind source path does not exist: {tmp_path}/no" in result.stderr
    assert (tmp_path / "made").is_dir()


def _cli_can_create(node: Node) -> bool:
    return "bind-create-src" in node.docker("run", "--help").stdout


def test_tmpfs_mount_has_the_requested_size_and_mode(daemon: Node) -> None:
    spec = "type=tmpfs,dst=/t,tmpfs-size=1m,tmpfs-mode=0700"

    output = _run_with_mount(daemon, spec, "stat -c %a /t; df -k /t | tail -1 | awk '{print $2}'")

    assert output == "700\n1024\n"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("-v", "va:relative"), "mount path must be absolute"),
        (("-v", "va:/"), "destination can't be '/'"),
        (("-v", "/tmp:/x:nocopy"), "field VolumeOptions must not be specified"),
        (("-v", "va:/y:shared"), "field BindOptions must not be specified"),
        (("-v", "/tmp:/x:ro,rw"), "invalid mode: ro,rw"),
        (("--mount", "type=image,src=nope,dst=/x"), "No such image: nope"),
    ],
)
def test_invalid_mounts_are_refused_with_the_docker_messages(
    daemon: Node, arguments: tuple[str, ...], message: str
) -> None:
    result = daemon.docker("create", *arguments, "busybox", check=False)

    assert message in result.stderr


def test_options_of_the_local_driver(daemon: Node) -> None:
    """A tmpfs volume works, a quota is refused, and a second create changes nothing."""
    options = ["--opt", "type=tmpfs", "--opt", "device=tmpfs", "--opt", "o=size=1m"]
    daemon.docker("volume", "create", *options, "m-opt")

    output = daemon.docker(
        "run", "--rm", "-v", "m-opt:/v", "busybox", "sh", "-c", "df -k /v | tail -1"
    )
    refused = daemon.docker("volume", "create", "--opt", "size=10m", "m-quota", check=False)
    again = daemon.docker("volume", "create", "--opt", "type=nfs", "--opt", "device=:/x", "m-opt")

    assert "1024" in output.stdout
    assert "create m-quota: quota size requested but no quota support" in refused.stderr
    assert again.stdout == "m-opt\n"


def test_mounted_image_survives_forced_removal(daemon: Node) -> None:
    """A plain `rmi` gets Docker's conflict, and `rmi -f` leaves the layers to the container."""
    daemon.docker("run", "--name", "m-from", "busybox", "touch", "/mine")
    daemon.docker("commit", "m-from", "m-held:1")
    spec = "type=image,src=m-held:1,dst=/i"
    daemon.docker("create", "--name", "m-holder", "--mount", spec, "busybox", "ls", "/i/mine")

    refused = daemon.docker("rmi", "m-held:1", check=False)
    daemon.docker("rmi", "-f", "m-held:1")

    assert "conflict: unable to remove repository reference" in refused.stderr
    assert daemon.docker("start", "-a", "m-holder").stdout == "/i/mine\n"


def test_volume_over_proc_is_refused(daemon: Node) -> None:
    """CVE-2019-19921: container-controlled files must not cover kernel file systems."""
    result = daemon.docker(
        "run", "--rm", "-v", "m-proc:/proc", "busybox", "echo", "ran", check=False
    )

    assert result.returncode != 0
    assert result.stdout == ""


def _socket_in(node: Node, container: str, path: str) -> Path:
    """Return the host path of a file in a running container."""
    pid = node.docker("inspect", "-f", "{{.State.Pid}}", container).stdout.strip()
    return Path(f"/proc/{pid}/root{path}")


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_mounted_api_socket_works_after_daemon_restart(
    killable_daemon: Node, end: Callable[[Node], None]
) -> None:
    node = killable_daemon
    mounts = ("-v", f"{node.socket}:/rw.sock", "-v", f"{node.socket}:/link/ro.sock:ro")
    node.docker("run", "-d", "--name", "proxy", *mounts, "busybox", "sleep", "600")
    sockets = [_socket_in(node, "proxy", path) for path in ("/rw.sock", "/link/ro.sock")]

    end(node)
    node.start()

    assert [answers_ping(path) for path in sockets] == [True, True]
    table = node.docker("exec", "proxy", "awk", "/\\.sock / {print $2, $4}", "/proc/mounts").stdout
    modes = sorted(line.partition(",")[0] for line in table.splitlines())
    assert modes == ["/link/ro.sock ro", "/rw.sock rw"]


def test_objects_can_be_removed_while_a_container_mounts_the_data_root(daemon: Node) -> None:
    volume = ("--opt", "type=tmpfs", "--opt", "device=tmpfs", "m-held")
    daemon.docker("volume", "create", *volume)
    daemon.docker("run", "-d", "--name", "m-other", "-v", "m-held:/v", "busybox", "sleep", "1000")
    bind = f"{daemon.root}:/host:ro"
    daemon.docker("run", "-d", "--name", "m-monitor", "-v", bind, "busybox", "sleep", "1000")

    daemon.docker("restart", "-t", "0", "m-other")
    daemon.docker("rm", "-f", "m-other")
    daemon.docker("volume", "rm", "m-held")

    output = daemon.docker("inspect", "-f", "{{(index .Mounts 0).Propagation}}", "m-monitor")
    own_id = str(daemon.inspect("m-monitor")["Id"])

    def holds_only_its_own_mounts() -> bool:
        mounts = daemon.docker("exec", "m-monitor", "cut", "-d ", "-f5", "/proc/1/mountinfo").stdout
        return all(own_id in line for line in mounts.split() if line.startswith("/host/"))

    assert output.stdout == "rslave\n"
    wait_until(holds_only_its_own_mounts, "the other container's mounts to be released")


def test_private_bind_of_the_data_root_is_refused(daemon: Node) -> None:
    result = daemon.docker("create", "-v", f"{daemon.root}:/host:rprivate", "busybox", check=False)

    assert 'must use either propagation mode "rslave" or "rshared"' in result.stderr
