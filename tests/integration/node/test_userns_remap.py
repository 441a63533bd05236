"""With userns-remap, container root and its files map to a subordinate user of the host."""

from __future__ import annotations

import io
import json
import os
import resource
import shutil
import struct
import tarfile
import urllib.request
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from docker.errors import APIError

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.daemon_health import connect
from tests.integration.node.images import (
    BUSYBOX,
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
)
from tests.integration.node.node import Node
from tests.integration.node.subordinate_ids import SubordinateIds, assign_subordinate_ids
from tests.support.docker_plugins import CONFIGS, needs_plugins
from tests.support.waiting import wait_until

_SLEEP = ("busybox", "sleep", "1000")
_WWW = 33
# Permitted and effective: CAP_SETUID, in the form that holds in every namespace.
_CAPABILITY = struct.pack("<5I", 0x02000001, 1 << 7, 0, 0, 0)


@pytest.fixture(scope="module")
def ids() -> Iterator[SubordinateIds]:
    """Yield a user with subordinate ids."""
    with assign_subordinate_ids() as subordinate_ids:
        yield subordinate_ids


@pytest.fixture(scope="module")
def remapping_daemon(ids: SubordinateIds) -> Iterator[Node]:
    """Share one daemon with userns-remap among the tests of this module."""
    with with_busybox(remapping_node(ids)) as node:
        yield node


@pytest.fixture
def node(remapping_daemon: Node) -> Iterator[Node]:
    """Yield the shared daemon, and remove the test's containers afterwards."""
    yield remapping_daemon
    remapping_daemon.remove_containers()


def remapping_node(ids: SubordinateIds) -> Node:
    """Return a daemon, not started yet, that remaps to a user's ids."""
    node = new_node("--userns-remap", ids.user)
    node.root.chmod(0o711)
    return node


def pid_of(node: Node, ref: str) -> int:
    """Return the host pid of a container's init process."""
    return int(node.docker("inspect", "-f", "{{.State.Pid}}", ref).stdout)


def archive_of(node: Node, ref: str, path: str) -> tarfile.TarFile:
    """Return the tar of a path of a container."""
    chunks, _ = node.api().containers.get(ref).get_archive(path)
    return tarfile.open(fileobj=io.BytesIO(b"".join(chunks)))


def test_container_root_maps_to_a_subordinate_uid(node: Node, ids: SubordinateIds) -> None:
    node.docker("run", "-d", "--name", "box", *_SLEEP)

    assert ids.first == Path(f"/proc/{pid_of(node, 'box')}").stat().st_uid
    assert node.docker("exec", "box", "id", "-u").stdout.strip() == "0"
    assert node.docker("exec", "-u", "www", "box", "id", "-u").stdout.strip() == "33"
    table = node.docker("exec", "box", "cat", "/proc/self/gid_map").stdout.split()
    assert table == ["0", str(ids.first), "65536"]
    assert Path("/dev/null").stat().st_uid == 0


def test_container_starts_while_the_daemon_has_many_open_files(node: Node) -> None:
    """New descriptors are then past the 1,024 that select(2) can watch."""
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit[1], limit[1]))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, limit)
        for _ in range(1100):
            client = stack.enter_context(connect(node))
            client.sendall(b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n")
            assert client.recv(1)

        assert node.docker("run", "--rm", "busybox", "echo", "ok").stdout == "ok\n"


def test_mounted_api_socket_is_replaced_after_daemon_restart(node: Node) -> None:
    node.docker("run", "-d", "--name", "proxy", "-v", f"{node.socket}:/api.sock:ro", *_SLEEP)
    pid = node.docker("inspect", "-f", "{{.State.Pid}}", "proxy").stdout.strip()

    node.stop()
    node.start()

    assert Path(f"/proc/{pid}/root/api.sock").samefile(node.socket)


def test_info_reports_userns_and_the_remapped_data_root(node: Node, ids: SubordinateIds) -> None:
    info = json.loads(node.docker("info", "-f", "{{json .}}").stdout)

    assert "name=userns" in info["SecurityOptions"]
    assert str(node.root / "data" / f"{ids.first}.{ids.first}") == info["DockerRootDir"]


def test_container_sees_root_owned_files_as_root(node: Node) -> None:
    output = node.docker(
        "run", "--rm", "busybox", "stat", "-c", "%u:%g %n",
        "/", "/bin/busybox", "/etc/hosts", "/etc/resolv.conf", "/tmp", "/dev/shm",
    ).stdout.split("\n")  # fmt: skip

    assert {line.split()[0] for line in output if line} == {"0:0"}


def test_written_files_have_remapped_owners_on_the_host(
    node: Node, ids: SubordinateIds, tmp_path: Path
) -> None:
    """The test covers volumes, auto-created bind sources, tmpfs and the files in /etc."""
    bind_source = node.root / "made" / "here"
    node.docker(
        "run", "--rm", "-v", "written:/v", "-v", f"{bind_source}:/b",
        "--tmpfs", "/t:uid=33,size=1m", "busybox", "sh", "-ec",
        "touch /v/f /b/f; chown 33 /v/f; echo x >> /etc/hosts; test 33 = $(stat -c %u /t)",
    )  # fmt: skip
    volume = Path(node.docker("volume", "inspect", "-f", "{{.Mountpoint}}", "written").stdout[:-1])

    assert ids.first == volume.stat().st_uid
    assert ids.first + _WWW == (volume / "f").stat().st_uid
    owners = [path.stat().st_uid for path in (bind_source, bind_source.parent, bind_source / "f")]
    shutil.rmtree(bind_source.parent)
    assert owners == [ids.first] * 3


def test_volume_copy_up_maps_owners_only_once(node: Node) -> None:
    layer = [busybox_layer(), _layer_of(ImageFile("data/f", b"x", 0o640, _WWW, _WWW))]
    node.docker("load", stdin=docker_archive([ImageSpec(["filled:1"], layer)]))

    output = node.docker("run", "--rm", "-v", "/data", "filled:1", "stat", "-c", "%u:%g", "/data/f")

    assert output.stdout.strip() == "33:33"


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize("size", [3, 2 << 20])
def test_cp_and_export_use_container_ids(node: Node, size: int, *, is_running: bool) -> None:
    """Small files take the fast path, and large files go through a helper process."""
    node.docker("create", "--name", "box", *_SLEEP)
    if is_running:
        node.docker("start", "box")
    upload = _layer_of(ImageFile("f", bytes(size), 0o600, _WWW, _WWW))
    assert node.api().containers.get("box").put_archive("/tmp", upload)

    member = archive_of(node, "box", "/tmp/f").getmembers()[0]

    assert (member.uid, member.gid, member.size) == (_WWW, _WWW, size)
    chunks: Iterator[bytes] = node.api().containers.get("box").export()  # type: ignore[assignment]  # the stubs say str
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as tar:
        assert tar.getmember("tmp/f").uid == _WWW


def test_owner_beyond_the_range_is_refused(node: Node) -> None:
    """The message is Docker's."""
    layer = _layer_of(ImageFile("f", b"x", 0o644, 70_000, 0))

    result = node.docker("load", stdin=docker_archive([ImageSpec(["far:1"], [layer])]), check=False)

    assert "Container ID 70000 cannot be mapped to a host ID" in result.stderr + result.stdout


def test_cp_cannot_read_proc(node: Node) -> None:
    node.docker("run", "-d", "--name", "box", *_SLEEP)

    result = node.docker("cp", "box:/proc/version", "-", check=False)

    assert "Could not find the file /proc/version" in result.stderr


def test_commit_stores_container_ids(node: Node, ids: SubordinateIds) -> None:
    node.docker("run", "--name", "box", "busybox", "sh", "-c", "touch /a /b; chown 33:29 /b")
    node.docker("commit", "box", "made:1")

    output = node.docker("run", "--rm", "made:1", "stat", "-c", "%u:%g", "/a", "/b").stdout.split()
    saved = b"".join(node.api().images.get("made:1").save())

    assert output == ["0:0", "33:29"]
    assert b"%o" % ids.first not in saved
    assert node.docker("diff", "box").stdout.splitlines() == ["A /a", "A /b"]


def test_file_capabilities_work_in_the_namespace_and_survive_export(node: Node) -> None:
    """Unconverted capabilities would not apply in a user namespace that did not set them."""
    layer = _layer_of(ImageFile("bin/busybox-setuid", BUSYBOX.read_bytes()), _CAPABILITY)
    node.docker("load", stdin=docker_archive([ImageSpec(["able:1"], [busybox_layer(), layer])]))

    node.docker("create", "--name", "box", "able:1")
    command = ("/bin/busybox-setuid", "grep", "CapEff", "/proc/self/status")
    status = node.docker("run", "--rm", "-u", "www", "able:1", *command).stdout

    assert int(status.split()[1], 16) == 1 << 7
    member = archive_of(node, "box", "/bin/busybox-setuid").getmembers()[0]
    exported = member.pax_headers["SCHILY.xattr.security.capability"]
    assert exported.encode("utf-8", "surrogateescape") == _CAPABILITY


def _is_serving(url: str) -> bool:
    try:
        with urllib.request.urlopen(url, timeout=10) as response:
            return bool(response.read() == b"hello\n")
    except OSError:
        return False


def test_published_ports_and_joined_namespaces_work(node: Node) -> None:
    node.docker(
        "run", "-d", "--name", "web", "-p", "127.0.0.1::80", "busybox",
        "sh", "-c", "echo hello > index.html && httpd -f -p 80",
    )  # fmt: skip
    port = node.docker("port", "web", "80").stdout.rpartition(":")[2].strip()

    wait_until(lambda: _is_serving(f"http://127.0.0.1:{port}/"), "the server to answer")
    joined = ("run", "--rm", "--network", "container:web", "busybox")
    assert node.docker(*joined, "wget", "-qO-", "127.0.0.1").stdout == "hello\n"
    processes = node.docker("run", "--rm", "--pid", "container:web", "busybox", "ps").stdout
    assert "httpd -f" in processes


def test_network_connect_and_dns_work(node: Node) -> None:
    node.docker("network", "create", "mapped")
    node.docker("run", "-d", "--name", "box", "--network", "mapped", *_SLEEP)
    node.docker("run", "-d", "--name", "late", *_SLEEP)
    try:
        node.docker("network", "connect", "mapped", "late")
        assert "box" in node.docker("exec", "late", "nslookup", "box").stdout
    finally:
        node.remove_containers()
        node.docker("network", "rm", "mapped")


def test_container_root_administers_only_its_own_network(node: Node) -> None:
    allowed = ("run", "--rm", "--cap-add", "NET_ADMIN", "busybox", "sh", "-ec")

    node.docker(*allowed, "ip link set eth0 mtu 1400; ip link show eth0 | grep 'mtu 1400'")
    node.docker("run", "--rm", "--sysctl", "net.ipv4.ip_forward=0", "busybox", "true")
    result = node.docker(
        "run", "--rm", "--cap-add", "MKNOD", "busybox", "mknod", "/d", "b", "7", "0", check=False
    )

    assert "Operation not permitted" in result.stderr


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--privileged"], "privileged mode is incompatible with user namespaces.  You must run"),
        (["--network", "host"], "cannot share the host's network namespace when user namespaces"),
        (["--pid", "host"], "cannot share the host PID namespace when user namespaces are enabled"),
    ],
)
def test_host_namespaces_and_privileged_need_userns_host(
    node: Node, flags: list[str], message: str
) -> None:
    result = node.docker("run", "--rm", *flags, "busybox", "true", check=False)

    assert message in result.stderr
    node.docker("run", "--rm", "--userns", "host", *flags, "busybox", "true")


def test_userns_host_disables_the_remapping(node: Node, ids: SubordinateIds) -> None:
    """Root is the host's root, but image files keep their remapped owners, as in Docker."""
    node.docker("run", "-d", "--name", "plain", "--userns", "host", *_SLEEP)
    node.docker("exec", "plain", "touch", "/mine")
    owners = node.docker(
        "exec", "plain", "stat", "-c", "%u", "/bin/busybox", "/mine"
    ).stdout.split()
    node.docker("commit", "plain", "plain:1")

    assert Path(f"/proc/{pid_of(node, 'plain')}").stat().st_uid == 0
    assert owners == [str(ids.first), "0"]
    assert node.docker("inspect", "-f", "{{.HostConfig.UsernsMode}}", "plain").stdout[:-1] == "host"
    output = node.docker("run", "--rm", "plain:1", "stat", "-c", "%u", "/mine").stdout.strip()
    assert output == "0"
    result = node.docker("run", "--rm", "--pid", "container:plain", "busybox", "true", check=False)
    assert "is in the host's user namespace" in result.stderr


def test_remapped_containers_survive_a_daemon_crash(ids: SubordinateIds) -> None:
    with with_busybox(remapping_node(ids)) as node:
        node.docker("run", "-d", "--name", "box", *_SLEEP)
        pid = pid_of(node, "box")
        node.kill()
        node.start()

        assert pid == pid_of(node, "box")
        assert node.docker("exec", "box", "id", "-u").stdout.strip() == "0"
        node.docker("restart", "-t", "0", "box")
        node.docker("rm", "-f", "box")
        assert os.listdir(node.root / "exec" / "userns") == []
        assert not any(node.leftovers().values())


def test_remap_setting_cannot_change_while_containers_run(ids: SubordinateIds) -> None:
    """A daemon on another data root would not know the containers, and would kill them."""
    node = remapping_node(ids)
    with with_busybox(node):
        node.docker("run", "-d", "--name", "box", *_SLEEP)
        node.stop()
        node.flags = ()
        with pytest.raises(AssertionError, match="start the daemon as before"):
            node.start()
        node.flags = ("--userns-remap", ids.user)
        node.start()

        assert node.docker("inspect", "-f", "{{.State.Running}}", "box").stdout.strip() == "true"


def test_remapped_root_can_write_only_container_files(node: Node, ids: SubordinateIds) -> None:
    """CVE-2021-21284: a remapped root on the host cannot rewrite the daemon's files."""
    node.docker("run", "-d", "--name", "box", "-v", "kept:/v", *_SLEEP)
    data = node.root / "data"
    writable_roots = _container_owned_paths(data / f"{ids.first}.{ids.first}")

    writable = _accessible_paths(ids.first, _walk(node.root), os.W_OK)

    assert writable
    assert [
        path for path in writable if not any(path.is_relative_to(root) for root in writable_roots)
    ] == []


def test_other_users_cannot_traverse_the_data_root(node: Node, ids: SubordinateIds) -> None:
    """CVE-2021-41091: host users cannot reach a setuid file in a layer."""
    node.docker("run", "-d", "--name", "box", "-v", "kept:/v", *_SLEEP)
    data = node.root / "data"

    accessible = _accessible_paths(65534, _walk(data), os.F_OK)

    assert accessible == [data]


def _layer_of(file: ImageFile, capability: bytes = b"") -> bytes:
    """Return a tar of one file, with capabilities if any are given."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as tar:
        entry = tarfile.TarInfo(file.path)
        entry.mode, entry.uid, entry.gid = file.mode, file.uid, file.gid
        assert isinstance(file.content, bytes)
        entry.size = len(file.content)
        if capability:
            text = capability.decode("utf-8", "surrogateescape")
            entry.pax_headers = {"SCHILY.xattr.security.capability": text}
        tar.addfile(entry, io.BytesIO(file.content))
    return buffer.getvalue()


def _walk(top: Path) -> Iterator[Path]:
    """Yield a directory and every path under it."""
    yield top
    for directory, names, files in os.walk(top):
        for name in (*names, *files):
            yield Path(directory, name)


def _container_owned_paths(root: Path) -> list[Path]:
    """Return the paths that containers may write: rootfs, volumes and three /etc files."""
    volumes = [volume / "_data" for volume in (root / "volumes").iterdir()]
    roots = [rootfs / part for rootfs in (root / "roots").iterdir() for part in ("diff", "merged")]
    files = ("hosts", "hostname", "resolv.conf")
    etc = [container / name for container in (root / "containers").iterdir() for name in files]
    return [*volumes, *roots, *etc]


def _accessible_paths(uid: int, paths: Iterable[Path], mode: int) -> list[Path]:
    """Return the paths, except symlinks, that a host uid and gid may access with `mode`."""
    candidates = [path for path in paths if not path.is_symlink()]
    reader, writer = os.pipe()
    pid = os.fork()
    if pid == 0:
        with open(writer, "wb") as report:
            os.setgroups([])
            os.setgid(uid)
            os.setuid(uid)
            report.write(bytes(os.access(path, mode) for path in candidates))
        os._exit(0)
    os.close(writer)
    with open(reader, "rb") as report:
        answers = report.read()
    assert os.waitpid(pid, 0)[1] == 0
    return [path for path, is_reached in zip(candidates, answers, strict=True) if is_reached]


def test_cp_has_no_more_privileges_than_container_root(node: Node) -> None:
    """A symlink in the container may lead to a bind-mounted directory of the host's root."""
    host_dir = node.root / "kept"
    host_dir.mkdir()
    (host_dir / "file").write_text("the host's")
    node.docker("run", "-d", "--name", "box", "-v", f"{host_dir}:/kept", *_SLEEP)
    node.docker("exec", "box", "ln", "-s", "/kept", "/trap")
    upload = _layer_of(ImageFile("file", b"from outside", 0o644))

    with pytest.raises(APIError, match="file: Permission denied"):
        node.api().containers.get("box").put_archive("/trap", upload)

    assert (host_dir / "file").read_text() == "the host's"
    assert ((host_dir / "file").stat().st_uid, host_dir.stat().st_uid) == (0, 0)


@needs_plugins
def test_built_files_belong_to_users_of_the_container(node: Node, tmp_path: Path) -> None:
    """The test covers copied files, files created by RUN, and bind mounts of the context."""
    (tmp_path / "Dockerfile").write_text(
        "FROM busybox\nCOPY f /f\nCOPY --chown=33:34 f /g\nRUN id -u >/made\n"
        "RUN --mount=type=bind,target=/c stat -c '%u %a' /c/f >/shown && cat /c/f\n"
    )
    (tmp_path / "f").write_text("text")
    (node.root / "cli").mkdir(exist_ok=True)
    (node.root / "cli/cli-plugins").symlink_to(CONFIGS[0] / "cli-plugins")

    image = node.docker("build", "-q", str(tmp_path)).stdout.strip()
    script = "stat -c '%n %u:%g' /f /g /made; cat /shown"

    output = node.docker("run", "--rm", image, "sh", "-c", script).stdout
    assert output == "/f 0:0\n/g 33:34\n/made 0:0\n0 644\n"
