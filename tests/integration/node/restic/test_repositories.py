"""Repositories on S3, over SFTP and in folders: their identity, credentials and outages."""

import asyncio
import shutil
import socket

import pytest
from msgspec.structs import replace

from agent.data.restic import process, runner
from agent.data.restic.core.failures import RepositoryMissing
from skep.api.errors import Conflict, Internal, InvalidArgument, Unavailable
from skep.api.types.data import volume_steps as steps
from tests.support.s3_server import PASSWORD, SECRET_KEY, run_s3
from tests.support.sftp_server import run_sftp
from tests.support.waiting import until

pytestmark = pytest.mark.usefixtures("restic_version")


async def check_round_trip(node):
    (node.volume / "file").write_text("row")
    restored, _ = await node.fetch(await node.back_up())
    assert (restored / "file").read_text() == "row"
    files = [path for path in (node.env.data_root / "restic").rglob("*") if path.is_file()]
    assert files
    for text in (PASSWORD, SECRET_KEY, "PRIVATE KEY"):
        assert [path for path in files if text.encode() in path.read_bytes()] == []


async def test_s3_needs_the_right_ca_and_keys(node):
    with run_s3(has_tls=True) as s3:
        await node.create_repository(s3.build_secret())
        await check_round_trip(node)
        access = node.access

        node.access = replace(
            access,
            Variables=access.Variables | {"AWS_SECRET_ACCESS_KEY": "interpreted"},
            LiteralVariables={"AWS_SECRET_ACCESS_KEY": SECRET_KEY},
        )
        assert len(await node.list_complete()) == 1
        node.access = replace(access, CACertificates="")
        with pytest.raises(Internal, match="unknown authority"):
            await node.list_complete()
        with pytest.raises(Internal, match="signature"):
            await node.create_repository(s3.build_secret(AWS_SECRET_ACCESS_KEY="wrong"))
        with pytest.raises(InvalidArgument, match="RESTIC_PASSWORD does not open"):
            await node.create_repository(s3.build_secret(RESTIC_PASSWORD="other"))
        s3.stop()
        node.access = access
        with pytest.raises(Unavailable, match="connection refused"):
            await node.list_complete()


async def test_sftp_needs_the_right_host_key_and_user_key(node):
    with run_sftp() as sftp:
        await node.create_repository(sftp.build_secret())
        await check_round_trip(node)

        with pytest.raises(InvalidArgument, match="host key that the secret does not list"):
            await node.create_repository(sftp.build_secret(host_key="other_key"))
        with pytest.raises(InvalidArgument, match="refuses the secret's user or SSH key"):
            await node.create_repository(sftp.build_secret(user_key="other_key"))
    with pytest.raises(Unavailable, match="Connection refused"):
        await node.list_complete()


async def test_lost_or_replaced_repository_is_an_error(node):
    with pytest.raises(RepositoryMissing):
        await node.take(steps.OpenRepository)
    await node.create_repository()
    shutil.rmtree(node.folder)

    with pytest.raises(RepositoryMissing, match="does not create it again"):
        await node.take(steps.OpenRepository, MayCreate=True)
    assert not node.folder.exists()

    node.run_restic("init")
    with pytest.raises(Conflict, match="it was replaced"):
        await node.back_up()
    assert node.list_files("snapshots") == []


async def test_silent_server_fails_the_step(node, monkeypatch):
    monkeypatch.setattr(runner, "OPEN_TIMEOUT_S", 0.5)
    with run_s3() as s3:
        s3.stop()
        with socket.create_server((s3.ip, s3.port)), pytest.raises(Unavailable, match="no answer"):
            await node.create_repository(s3.build_secret())


async def test_s3_is_called_through_the_proxy_if_it_needs_one(node, monkeypatch):
    requests = []

    async def refuse(reader, writer):
        requests.append((await reader.readuntil(b"\r\n\r\n")).decode())
        writer.write(b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as proxy:
        url = f"http://me:proxy-password@127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        monkeypatch.setattr(process, "get_proxy_if_needed", lambda _: url)
        keys = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        node.access = replace(node.access, Address="s3:s3.invalid/backups", Variables=keys)
        with pytest.raises(Unavailable, match="Service Unavailable") as raised:
            await node.take(steps.OpenRepository)

    assert requests[0].startswith("CONNECT s3.invalid:443 ")
    assert "proxy-password" not in raised.value.message


async def test_server_that_is_lost_during_a_backup_fails_it_and_leaves_no_lock(node, monkeypatch):
    with run_s3() as s3:
        await node.create_repository(s3.build_secret())
        container, node.folder = await node.start_container(), s3.buckets / "backups"
        monkeypatch.setattr(runner, "PROBE_INTERVAL_S", 1.0)
        dump = "head -c 4000000 /dev/urandom; exec sleep 999"
        task = asyncio.create_task(node.back_up(ContainerID=container, Dump=dump))
        await until(lambda: node.progress.done_bytes == 4_000_000, "the dump's output")

        s3.stop()

        with pytest.raises(Unavailable, match="cannot reach the repository"):
            await task
        s3.start()
        assert len(node.list_files("locks")) == 1
        await node.back_up()
        assert node.list_files("locks") == []
