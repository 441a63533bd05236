"""Stand-ins for Docker Hub, Let's Encrypt and PyPI on a fleet's LAN.

The servers find the first two through /etc/hosts and trust their certificate, so that Skep needs no
setting that a user would not make.
"""

import shutil
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass

from tests.fakes.web_certificates import make_certificate
from tests.integration.application.images import make_hub_images
from tests.integration.cluster.pebble import Pebble, pebble_at
from tests.integration.machines.systems import download_wheels
from tests.integration.node.registry import RegistryServer, run_registry
from tests.support.waiting import wait_until

_HUB = "registry-1.docker.io"
_ACME = "acme-v02.api.letsencrypt.org"
_NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    ssl_certificate site.pem;
    ssl_certificate_key site.pem;
    proxy_buffering off;
    proxy_set_header Host $host;
    server {{
        listen {address}:443 ssl;
        server_name {hub};
        location / {{ proxy_pass http://unix:{folder}/hub.sock; }}
    }}
    server {{
        listen {address}:443 ssl;
        server_name {acme};
        location = /directory {{ proxy_pass {directory}; }}
        location / {{ proxy_pass {pebble}; }}
    }}
}}
"""


@dataclass
class Internet:
    """`hub` takes pushes, as `library/NAME`; `pebble.root` verifies the issued certificates."""

    hub: RegistryServer
    pebble: Pebble


def offer_wheels(fleet):
    """Give the laptop's pip the wheels for a build of the servers' packages."""
    wheels = {str(download_wheels(server.system)) for server in fleet.servers}
    fleet.variables |= {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": " ".join(wheels)}


@contextmanager
def serve_internet(fleet):
    """Serve the images of examples/shop and an ACME CA to the servers, and wheels to the laptop."""
    offer_wheels(fleet)
    folder = fleet.home.parent / "internet"
    folder.mkdir()
    authority = make_certificate("Test internet", is_authority=True)
    (folder / "site.pem").write_bytes(make_certificate(_HUB, _ACME, issuer=authority).pem)
    for server in fleet.servers:
        _announce(server, fleet.address, authority.chain)
    with run_registry() as hub, pebble_at(fleet.address, fleet.enter) as pebble:
        for image in make_hub_images():
            for name, tag in (reference.split(":") for reference in image.tags):
                hub.push(f"library/{name}", tag, image.layers, config=image.config, gzip_level=None)
        config = (hub.root / "config.yml").read_text()
        address = f"addr: '{hub.host}'"
        (folder / "hub.yml").write_text(
            config.replace(address, f"net: unix, addr: {folder}/hub.sock")
        )
        (folder / "nginx.conf").write_text(
            _NGINX.format(
                address=fleet.address,
                folder=folder,
                hub=_HUB,
                acme=_ACME,
                directory=pebble.directory,
                pebble=pebble.directory.removesuffix("/dir"),
            )
        )
        nginx = shutil.which("nginx") or "/usr/sbin/nginx"
        with (
            _run_server("docker-registry", "serve", folder / "hub.yml"),
            _run_server(*fleet.enter, nginx, "-p", folder, "-c", "nginx.conf", "-e", "stderr"),
        ):
            wait_until((folder / "nginx.pid").exists, "nginx")
            wait_until((folder / "hub.sock").exists, "the registry")
            yield Internet(hub, pebble)


def _announce(server, address, root_certificate):
    with (server.root / "etc/hosts").open("a") as hosts:
        hosts.write(f"{address} {_HUB} {_ACME}\n")
    folder = server.root / "usr/local/share/ca-certificates"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "internet.crt").write_bytes(root_certificate)
    # A fresh system lacks this program, and runs it when apt installs ca-certificates.
    if (server.root / "usr/sbin/update-ca-certificates").exists():
        server.run("update-ca-certificates")


@contextmanager
def _run_server(*command):
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()
