"""Files of real containers: cp, export, diff and commit."""

from __future__ import annotations

import bz2
import gzip
import http.client
import io
import json
import lzma
import os
import socket
import tarfile
import threading
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from docker.errors import APIError
from requests.exceptions import RequestException

from tests.integration.node.node import Node

SLEEPER = ("busybox", "sleep", "1000000")


def run_container(node: Node, *flags: str) -> str:
    """Run a long-lived container without a network, and return its id."""
    return node.docker("run", "-d", "--network", "none", *flags, *SLEEPER).stdout.strip()


def create_container(node: Node, *flags: str) -> str:
    """Create a container that is not started; return its id."""
    return node.docker("create", "--network", "none", *flags, *SLEEPER).stdout.strip()


@pytest.fixture(params=[run_container, create_container], ids=["running", "created"])
def container_id(request: pytest.FixtureRequest, daemon: Node) -> str:
    """Return a running and a created container, whose files are accessed differently."""
    create: Callable[..., str] = request.param
    return create(daemon, "-v", "/data", "--user", "www")


def read_file(node: Node, ref: str, path: str) -> bytes:
    """Read a file of a container through the archive API."""
    chunks, _ = node.api().containers.get(ref).get_archive(path)
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as tar:
        file = tar.extractfile(tar.getmembers()[0])
        assert file is not None
        return file.read()


def list_archive(node: Node, ref: str, path: str) -> list[str]:
    """Return the member names in the archive of a container path."""
    chunks, _ = node.api().containers.get(ref).get_archive(path)
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as tar:
        return tar.getnames()


def tar_of(*members: tuple[str, bytes | str]) -> bytes:
    """Return a tar. A str content creates a symlink, and a trailing slash a directory."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, data in members:
            entry = tarfile.TarInfo(name.rstrip("/"))
            entry.uid = entry.gid = 7
            if name.endswith("/"):
                entry.type = tarfile.DIRTYPE
                entry.mode = 0o755
            if isinstance(data, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, data
            else:
                entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data) if isinstance(data, bytes) else None)
    return buffer.getvalue()


def put_archive(node: Node, ref: str, query: str, data: bytes) -> tuple[int, str]:
    """PUT an archive with a query that docker-py cannot send; return the status and body."""
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(20)
        client.connect(str(node.socket))
        head = f"PUT /containers/{ref}/archive?{query} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n"
        client.sendall(f"{head}Content-Length: {len(data)}\r\n\r\n".encode() + data)
        response = http.client.HTTPResponse(client)
        response.begin()
        return response.status, response.read().decode()


def test_cp_round_trip_preserves_content_mode_and_mtime(
    daemon: Node, container_id: str, tmp_path: Path
) -> None:
    source = tmp_path / "source"
    source.write_bytes(os.urandom(3_000_000))
    source.chmod(0o640)
    os.utime(source, (1_600_000_000, 1_600_000_000))

    daemon.docker("cp", str(source), f"{container_id}:/tmp/there")
    daemon.docker("cp", f"{container_id}:/tmp/there", str(tmp_path / "back"))

    back = tmp_path / "back"
    assert back.read_bytes() == source.read_bytes()
    assert (back.stat().st_mode & 0o777, back.stat().st_mtime) == (0o640, 1_600_000_000)


def test_cp_of_directories_follows_docker_rules(
    daemon: Node, container_id: str, tmp_path: Path
) -> None:
    """`dir` copies the directory and `dir/.` its content; a missing target is created."""
    (tmp_path / "dir" / "sub").mkdir(parents=True)
    (tmp_path / "dir" / "sub" / "file").write_text("x")

    daemon.docker("cp", str(tmp_path / "dir"), f"{container_id}:/tmp/")
    daemon.docker("cp", f"{tmp_path}/dir/.", f"{container_id}:/tmp/")
    daemon.docker("cp", str(tmp_path / "dir"), f"{container_id}:/tmp/other")
    daemon.docker("cp", f"{container_id}:/tmp/.", str(tmp_path / "out"))

    paths = {str(path.relative_to(tmp_path / "out")) for path in (tmp_path / "out").rglob("file")}
    assert paths == {"dir/sub/file", "sub/file", "other/sub/file"}


def test_cp_follows_symlinks_only_with_the_follow_link_flag(
    daemon: Node, container_id: str, tmp_path: Path
) -> None:
    daemon.docker("cp", f"{container_id}:/bin/sh", str(tmp_path / "link"))
    daemon.docker("cp", "-L", f"{container_id}:/bin/sh", str(tmp_path / "file"))

    assert (tmp_path / "link").readlink() == Path("busybox")
    assert (tmp_path / "file").stat().st_size == Path("/bin/busybox").stat().st_size


def test_cp_writes_into_a_mounted_volume(daemon: Node, container_id: str, tmp_path: Path) -> None:
    """It does so whether the container runs or not."""
    (tmp_path / "file").write_text("in the volume")

    daemon.docker("cp", str(tmp_path / "file"), f"{container_id}:/data/")

    container = daemon.api().containers.get(container_id)
    volume = Path(container.attrs["Mounts"][0]["Source"])
    assert (volume / "file").read_text() == "in the volume"
    assert read_file(daemon, container_id, "/data/file") == b"in the volume"
    assert "A /data/file" not in daemon.docker("diff", container_id).stdout


def test_cp_reaches_a_volume_subpath_of_a_stopped_container(daemon: Node) -> None:
    """The subpath gets a temporary mount, which is removed afterwards."""
    first = run_container(daemon, "-v", "whole:/all")
    daemon.docker("exec", first, "mkdir", "/all/part")
    ref = create_container(
        daemon, "--mount", "type=volume,source=whole,target=/p,volume-subpath=part"
    )

    daemon.api().containers.get(ref).put_archive("/p", tar_of(("x", b"in the part")))

    assert daemon.docker("exec", first, "cat", "/all/part/x").stdout == "in the part"
    assert not [mount for mount in daemon.mounts() if ref in mount]


def test_cp_reaches_the_tmpfs_of_a_running_container(daemon: Node, tmp_path: Path) -> None:
    """The tmpfs exists only in the container's mount namespace."""
    ref = run_container(daemon, "--tmpfs", "/fast")
    (tmp_path / "file").write_text("quick")

    daemon.docker("cp", str(tmp_path / "file"), f"{ref}:/fast/")

    assert daemon.docker("exec", ref, "cat", "/fast/file").stdout == "quick"


def test_cp_of_the_root_skips_proc_and_sys(daemon: Node, tmp_path: Path) -> None:
    ref = run_container(daemon)

    members = list_archive(daemon, ref, "/")

    assert "bin/busybox" in [name.lstrip("/") for name in members]
    assert not [name for name in members if name.lstrip("/").startswith(("proc/", "sys/"))]


def test_cp_keeps_tar_owners_unless_copyuidgid_is_set(daemon: Node, container_id: str) -> None:
    """-a (copyUIDGID) assigns the files to the container's user."""
    container = daemon.api().containers.get(container_id)
    container.put_archive("/tmp", tar_of(("plain", b"x")))
    put_archive(daemon, container_id, "path=/tmp&copyUIDGID=true", tar_of(("mine", b"x")))

    chunks, _ = container.get_archive("/tmp")
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as tar:
        owners = {member.name: (member.uid, member.gid) for member in tar.getmembers()}

    assert (owners["tmp/plain"], owners["tmp/mine"]) == ((7, 7), (33, 33))


def test_path_stat_uses_go_file_mode_bits(daemon: Node, container_id: str) -> None:
    """The link target is resolved inside the container."""
    container = daemon.api().containers.get(container_id)

    _, link = container.get_archive("/bin/sh")
    _, directory = container.get_archive("/tmp/")

    assert link is not None
    assert directory is not None
    assert (link["name"], link["linkTarget"]) == ("sh", "/bin/busybox")
    assert link["mode"] == 1 << 27 | 0o777
    assert (directory["name"], directory["mode"]) == ("tmp", 1 << 31 | 1 << 20 | 0o777)


@pytest.mark.parametrize(
    ("path", "status", "message"),
    [
        ("/nope", 404, "Could not find the file /nope in container"),
        ("/etc/passwd", 400, "extraction point is not a directory"),
        ("/etc/passwd/", 400, "not a directory"),
    ],
)
def test_cp_to_a_missing_or_non_directory_target_is_refused(
    daemon: Node, container_id: str, path: str, status: int, message: str
) -> None:
    with pytest.raises(APIError) as refused:
        daemon.api().containers.get(container_id).put_archive(path, tar_of(("x", b"x")))

    assert refused.value.status_code == status
    assert message in str(refused.value)


@pytest.mark.parametrize("create", [run_container, create_container], ids=["running", "created"])
def test_cp_to_a_read_only_rootfs_or_volume_is_refused(
    daemon: Node, create: Callable[..., str]
) -> None:
    """The two have different messages, and a writable volume still accepts files."""
    ref = create(daemon, "--read-only", "-v", "/rw", "-v", "locked:/ro:ro")
    container = daemon.api().containers.get(ref)

    for path, message in (("/etc", "container rootfs is marked read-only"),
                        ("/ro", "mounted volume is marked read-only")):  # fmt: skip
        with pytest.raises(APIError) as refused:
            container.put_archive(path, tar_of(("x", b"x")))
        assert (refused.value.status_code, message in str(refused.value)) == (403, True)
    assert container.put_archive("/rw", tar_of(("x", b"x")))


def test_cp_cannot_write_to_a_read_only_mount_that_covers_its_own_path(
    daemon: Node, tmp_path: Path
) -> None:
    """Once the mount is at /d, the link /d/sub is gone, so a remount by path would miss it."""
    ref = create_container(daemon)
    link = tarfile.TarInfo("d/sub")
    link.type, link.linkname = tarfile.SYMTYPE, "/d"
    daemon.api().containers.get(ref).put_archive("/", link.tobuf() + bytes(1024))
    image_id = daemon.docker("commit", ref).stdout.strip()
    ref = daemon.docker("create", "-v", f"{tmp_path}:/d/sub:ro", image_id).stdout.strip()

    status, _ = put_archive(daemon, ref, "path=/d", tar_of(("x", b"x")))

    assert (status, list(tmp_path.iterdir())) == (403, [])


def test_directory_is_not_replaced_by_a_file(daemon: Node, container_id: str) -> None:
    """The docker CLI requests this with noOverwriteDirNonDir."""
    status, text = put_archive(
        daemon, container_id, "path=/&noOverwriteDirNonDir=1", tar_of(("bin", b"a file"))
    )

    assert (status, "cannot overwrite directory" in text) == (400, True)
    assert read_file(daemon, container_id, "/bin/busybox")


@pytest.mark.parametrize("kind", ["gz", "bz2", "xz"])
def test_compressed_tars_are_accepted(daemon: Node, container_id: str, kind: str) -> None:
    plain = tar_of(("x", b"pressed"))
    compressed = {
        "gz": gzip.compress(plain), "bz2": bz2.compress(plain), "xz": lzma.compress(plain),
    }[kind]  # fmt: skip

    daemon.api().containers.get(container_id).put_archive("/tmp", compressed)

    assert read_file(daemon, container_id, "/tmp/x") == b"pressed"


@pytest.mark.parametrize(
    "members",
    [
        [("../../../escaped", b"x")],
        [("link", "/../../.."), ("link/escaped", b"x")],
        [("link", "../../../../../.."), ("link/escaped", b"x")],
        [("/escaped/../../../../escaped", b"x")],
    ],
)
def test_malicious_tar_cannot_escape_the_container(
    daemon: Node, container_id: str, members: list[tuple[str, bytes | str]]
) -> None:
    try:
        daemon.api().containers.get(container_id).put_archive("/tmp", tar_of(*members))
    except APIError as error:
        assert error.status_code == 400  # noqa: PT017  (a refusal is acceptable too)

    assert not Path("/escaped").exists()
    assert not (daemon.root / "escaped").exists()
    assert daemon.docker("version").returncode == 0


@pytest.mark.parametrize("is_chunked", [False, True], ids=["sized", "chunked"])
@pytest.mark.parametrize("compress", [bytes, partial(gzip.compress, compresslevel=1)])
def test_large_upload_arrives_unchanged(
    daemon: Node, compress: Callable[[bytes], bytes], is_chunked: bool
) -> None:
    ref, content = create_container(daemon), os.urandom(4 << 20)
    tar = compress(tar_of(("x", content)))
    chunks = (tar[start : start + 30_001] for start in range(0, len(tar), 30_001))

    daemon.api().containers.get(ref).put_archive("/tmp", chunks if is_chunked else tar)

    assert read_file(daemon, ref, "/tmp/x") == content


def test_client_disconnect_stops_a_large_upload(daemon: Node) -> None:
    ref, tar = create_container(daemon), tar_of(("x", bytes(8 << 20)))
    head = f"PUT /containers/{ref}/archive?path=/tmp HTTP/1.1\r\nContent-Length: {len(tar)}\r\n\r\n"

    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(60)
        client.connect(daemon.url.removeprefix("unix://"))
        client.sendall(head.encode() + tar[: 4 << 20])
        client.shutdown(socket.SHUT_WR)
        response = client.makefile("rb").read()

    assert b"the client disconnected during the upload" in response


def test_client_gets_the_error_of_a_large_upload(daemon: Node) -> None:
    """The Python client reads the response only after it has sent the whole request."""
    container = daemon.api().containers.get(create_container(daemon))

    with pytest.raises(APIError, match="invalid tar header"):
        container.put_archive("/tmp", b"\xff" * (8 << 20))


def test_garbage_or_truncated_tar_is_refused_with_400(daemon: Node, container_id: str) -> None:
    container = daemon.api().containers.get(container_id)
    for garbage in (b"\xff" * 4096, tar_of(("x", b"y" * 5000))[:2000]):
        with pytest.raises(APIError) as refused:
            container.put_archive("/tmp", garbage)
        assert refused.value.status_code == 400


def test_symlink_swap_race_cannot_reach_the_host(daemon: Node, tmp_path: Path) -> None:
    """The container swaps a directory for a symlink in a loop during the copies."""
    secret = tmp_path / "secret"
    secret.mkdir()
    (secret / "key").write_text("the host's")
    script = (
        "mkdir -p /w/real; echo mine > /w/real/key; cd /w; "
        f"while :; do ln -s {secret} l; mv -T l d 2>/dev/null; rm -rf d; cp -r real d; rm -rf d; "
        "done"
    )
    ref = daemon.docker("run", "-d", "--network", "none", "busybox", "sh", "-c", script).stdout
    container = daemon.api().containers.get(ref.strip())

    contents = set()
    for round_ in range(150):
        try:
            container.put_archive("/w/d", tar_of(("planted", b"evil")))
        except APIError as error:
            assert error.status_code in {400, 404, 500}  # noqa: PT017  (losing the race is fine)
        try:
            contents.add(read_file(daemon, ref.strip(), "/w/d/key") if round_ % 2 else b"")
        except (APIError, AssertionError, RequestException, tarfile.TarError, IndexError):
            continue

    assert os.listdir(secret) == ["key"]
    assert b"the host's" not in contents


def test_client_disconnect_stops_the_copy(daemon: Node) -> None:
    """The helper process exits, so the container can start immediately."""
    ref = create_container(daemon)
    client = daemon.api()
    chunks, _ = client.containers.get(ref).get_archive("/bin", chunk_size=1024)
    next(chunks)
    chunks.close()  # type: ignore[attr-defined]  # a generator
    client.close()

    daemon.docker("start", ref)

    assert daemon.inspect(ref)["State"]["Running"] is True  # type: ignore[index]  # JSON


def test_export_contains_the_rootfs_without_mounts(
    daemon: Node, container_id: str, tmp_path: Path
) -> None:
    """Symlinks and modes are preserved."""
    daemon.api().containers.get(container_id).put_archive("/data", tar_of(("inside", b"x")))

    daemon.docker("export", "-o", str(tmp_path / "tree.tar"), container_id)

    with tarfile.open(tmp_path / "tree.tar") as tar:
        members = {member.name: member for member in tar.getmembers()}
    assert members["bin/sh"].linkname == "busybox"
    assert members["tmp"].mode == 0o1777
    assert "data/inside" not in members


def test_diff_lists_added_changed_and_deleted_paths(daemon: Node) -> None:
    """Mount points that the engine creates are not changes."""
    ref = run_container(daemon)
    assert daemon.docker("diff", ref).stdout == ""
    daemon.docker("exec", ref, "sh", "-c",
                  "rm /etc/group; echo >> /etc/passwd; mkdir -p /n/d; touch /n/d/f; rm -r /var; "
                  "mkdir /var; touch /var/x")  # fmt: skip

    changes = daemon.docker("diff", ref).stdout.splitlines()

    assert changes == ["C /etc", "D /etc/group", "C /etc/passwd", "A /n", "A /n/d", "A /n/d/f",
                     "C /var", "A /var/x"]  # fmt: skip


def test_commit_creates_an_image_from_the_changes(daemon: Node) -> None:
    """The image runs, lacks the deleted files, and records its author and comment."""
    ref = run_container(daemon)
    daemon.docker(
        "exec", ref, "sh", "-c", "rm /etc/group; echo made > /new; rm -r /var; mkdir /var"
    )

    image = daemon.docker(
        "commit", "-a", "somebody", "-m", "why", "-c", "ENV A=b", "-c", 'CMD ["cat", "/new"]',
        ref, "committed:1",
    ).stdout.strip()  # fmt: skip

    assert daemon.docker("run", "--rm", "--network", "none", "committed:1").stdout == "made\n"
    listing = daemon.docker("run", "--rm", "--network", "none", image, "ls", "/etc").stdout
    assert "group" not in listing
    inspected = json.loads(daemon.docker("image", "inspect", image).stdout)[0]
    assert (inspected["Author"], inspected["Comment"]) == ("somebody", "why")
    assert len(inspected["RootFS"]["Layers"]) == 2
    assert "A=b" in inspected["Config"]["Env"]
    history = daemon.docker("history", "--format", "{{.Comment}}", image).stdout.splitlines()
    assert history[0] == "why"
    state = daemon.inspect(ref)["State"]
    assert state["Status"] == "running"  # type: ignore[index]  # JSON
    daemon.docker("rmi", "committed:1")


def test_commit_without_changes_adds_no_layer(daemon: Node) -> None:
    """As in Docker, the history gets an entry without a layer."""
    ref = create_container(daemon)

    image = daemon.docker("commit", ref).stdout.strip()

    inspected = json.loads(daemon.docker("image", "inspect", image).stdout)[0]
    assert len(inspected["RootFS"]["Layers"]) == 1
    daemon.docker("rmi", image)


def test_concurrent_copies_to_a_stopped_container_leak_no_mounts(
    daemon: Node, tmp_path: Path
) -> None:
    ref = create_container(daemon, "-v", "/data")
    (tmp_path / "f").write_text("x")

    workers = [
        threading.Thread(target=daemon.docker, args=("cp", f"{tmp_path}/f", f"{ref}:/data"))
        for _ in range(4)
    ]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()

    assert daemon.leftovers()["mounts"] == []
    daemon.docker("rm", "-v", ref)
    assert daemon.leftovers()["roots"] == []
