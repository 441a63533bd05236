"""The member's image, built with real downloads on Debian's PostgreSQL."""

import shutil
from contextlib import ExitStack

import pytest

from tests.integration.databases.official import ENTRYPOINTS
from tests.integration.failover.group import SLOTS, TIMEOUT_S, prepare_group
from tests.integration.failover.images import CONTEXT, make_etcd
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.debian import build, minimal_system
from tests.integration.node.images import BUSYBOX, docker_archive
from tests.manual.conftest import needs_hosts
from tests.suite.namespaces import machine_network
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.slow, pytest.mark.timeout(1800)]

# As the official image does from version 18, it has the data in a subfolder of the volume.
_BASE = """
FROM debian:local
RUN mkdir /etc/postgresql-common && cd /etc/postgresql-common \\
    && echo 'create_main_cluster = false' >createcluster.conf && apt-get update -q \\
    && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends postgresql-{major}
COPY docker-entrypoint.sh busybox /usr/local/bin/
COPY ca-certificates.crt /
ENV PIP_CERT=/ca-certificates.crt PGDATA=/var/lib/postgresql/{major}/docker
ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/usr/lib/postgresql/{major}/bin
VOLUME /var/lib/postgresql
STOPSIGNAL SIGINT
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["postgres"]
"""


@pytest.fixture(scope="module")
def builder():
    with machine_network():
        stack = ExitStack()
        node = stack.enter_context(with_busybox(new_node()))
    try:
        node.docker("load", stdin=docker_archive([make_etcd()]))
        yield node
    finally:
        with machine_network():
            stack.close()


def build_base(builder, release, major, folder, last_steps=""):
    """Build `postgres:17` as Debian's PostgreSQL."""
    system = minimal_system(release, "ca-certificates")
    builder.docker("import", str(system), "debian:local", timeout_s=TIMEOUT_S)
    scripts = (ENTRYPOINTS / name for name in ("functions.sh", "postgres.sh"))
    (folder / "docker-entrypoint.sh").touch(0o755)
    (folder / "docker-entrypoint.sh").write_text("".join(path.read_text() for path in scripts))
    shutil.copy(BUSYBOX, folder)
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", folder)
    (folder / "Dockerfile").write_text(_BASE.format(major=major) + last_steps)
    build(builder, "postgres:17", str(folder))


def test_image_without_postgresql_is_refused(builder):
    flags = ("--build-arg=BASE=busybox", str(CONTEXT))

    result = builder.docker("build", *flags, environment={"DOCKER_BUILDKIT": "0"}, check=False)

    assert result.returncode != 0
    assert "cannot fail over: it has no docker-entrypoint.sh" in result.stdout + result.stderr


@pytest.mark.soak
def test_image_on_debian_11_takes_the_archive_if_its_mirror_fails(builder, tmp_path):
    last_steps = (
        "RUN echo 'deb file:/gone bullseye main' >/etc/apt/sources.list\n"
        "ENV DEBIAN_ARCHIVE=http://deb.debian.org/debian\n"
        "RUN ln /bin/true /usr/local/bin/etcd\n"  # this machine's etcd needs a newer C library
    )
    build_base(builder, "bullseye", 13, tmp_path, last_steps)
    flags = "--network=host", "--build-arg=ETCD=postgres:17", str(CONTEXT)

    result = builder.docker("build", *flags, environment={"DOCKER_BUILDKIT": "0"}, timeout_s=900)

    assert "Trying Debian's archive" in result.stdout


@pytest.mark.parametrize(
    ("release", "major"), [("trixie", 17), pytest.param("bookworm", 15, marks=pytest.mark.soak)]
)
def test_image_prepared_with_internet_fails_over_on_nodes_without(
    builder, release, major, tmp_path
):
    build_base(builder, release, major, tmp_path)
    build(builder, "prepared", str(CONTEXT))
    archive = tmp_path / "prepared.tar"
    builder.docker("save", "-o", str(archive), "prepared", *make_etcd().tags, timeout_s=TIMEOUT_S)

    with prepare_group(archive=archive.read_bytes()) as group:
        archive.unlink()
        group.service["build"]["args"]["BASE"] = "prepared"
        group.service["volumes"][0] = "pgdata:/var/lib/postgresql"
        group.deploy()
        former, *others = group.wait_until_whole()
        group.query(former, "CREATE TABLE notes AS SELECT 'kept'")

        group.homes[former].kill_processes()
        wait_until(
            lambda: "primary" in group.read_roles(others[0]).values(), "a failover", TIMEOUT_S
        )
        group.homes[former].start()

        group.wait_until_whole()
        assert [group.query(slot, "TABLE notes") for slot in SLOTS] == [["kept"]] * 3
