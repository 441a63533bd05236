"""Install earlier releases on the fleet's servers, in the way that each release was installed."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.integration.cluster.releases import RELEASES, find_python, unpack_release
from tests.integration.node.debian import ROOTFS_CACHE
from tests.integration.node.node import answers_ping
from tests.suite.namespaces import machine_network
from tests.support.waiting import wait_until

# The clone takes the libraries of 0.2.0's package, in place of those that pip would fetch.
_MAKE_ENVIRONMENT = """
cd /root/skep
dpkg -x /root/skep.deb /root/second
mv /root/second/usr/lib/skep .venv
cd .venv/lib/python3.11/site-packages
for package in /root/skep/*/__init__.py; do rm -rf "$(basename "$(dirname "$package")")"; done
rm -r skep*.dist-info
echo /root/skep >clone.pth
sed -i '1c#!/root/skep/.venv/bin/python' /root/skep/.venv/bin/skep
"""
# The two ways of `make up`, with and without SYSTEMD=1.
_START_SERVICE = """
sed 's|^ExecStart=[^ ]*|ExecStart=/root/skep/.venv/bin/skep|' /root/skep/packaging/skep.service \
    >/etc/systemd/system/skep.service
systemctl daemon-reload
systemctl enable --now skep.service
"""
_START_IN_BACKGROUND = """
systemd-run -p KillMode=process --working-directory=/root/skep \
    /root/skep/.venv/bin/skep daemon --host unix:///run/skep.sock
"""


def build_old_package(version, system):
    """Return the cached package of a release, built by that release's own script."""
    cached = ROOTFS_CACHE / f"skep_{version}~{system}-{RELEASES[version]}.deb"
    if not cached.exists():
        ROOTFS_CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=ROOTFS_CACHE) as folder, machine_network():
            source = unpack_release(RELEASES[version], version, Path(folder))
            shutil.rmtree(next(source.glob("*.dist-info")))
            # Some libraries of the earlier releases have no build for the newest Python.
            variables = os.environ | {"PYTHON": find_python(source)}
            subprocess.run([source / "packaging/deb/build.sh", system], env=variables, check=True)
            next(source.glob("dist/*.deb")).rename(cached)
    return cached


def install_release(server, version):
    """Install a release on a server, and wait for its daemon."""
    package = build_old_package("0.2.0" if version == "0.1.0" else version, server.system)
    shutil.copy(package, server.root / "root/skep.deb")
    if version == "0.1.0":
        (server.root / "root/skep").mkdir()
        unpack_release(RELEASES[version], version, server.root / "root/skep")
        start = _START_IN_BACKGROUND if server.number else _START_SERVICE
        server.run("sh", "-ec", _MAKE_ENVIRONMENT + start)
    else:
        server.run("apt-get", "install", "-y", "--no-install-recommends", "/root/skep.deb")
    wait_until(lambda: answers_ping(server.mounted_root / "run/skep.sock"), version, 120)
