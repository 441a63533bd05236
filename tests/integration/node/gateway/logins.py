"""Accounts, protected routes and raw requests for the tests of the gateway's options."""

from __future__ import annotations

import asyncio
from base64 import b64encode

from skep.api.types.networking.http_options import HttpOptions, PasswordFile
from tests.integration.node.gateway.harness import GATEWAY

# Each user's password, and its hash from htpasswd or, for $1$, from openssl.
ACCOUNTS = {
    "apr1": ("secret", "$apr1$ElKyUdq1$E9K7GujjJ5eBIj6qcXZ9Q/"),
    "bcrypt": ("secret", "$2y$05$bqgMYJIdXMijJwKgogcJ2OdBmRrX52EZUnTJRjjdGP8F3bVnLi.fe"),
    "sha": ("secret", "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="),
    "md5": ("secret", "$1$lUWoBWMf$v4CMliiXTQNFx3jwu7sw31"),
    "zoë": ("pä:ß %$'", "$2y$04$46788pXoCxDdgMs8nJ71seIZVsiGidUtKybkQj12AUHjtO1Kpb7pW"),
    "long-apr1": ("long " * 20, "$apr1$ISu2BmZ8$Us3vYzt8sA4DnDITJVKiH0"),
    "long-bcrypt": ("long " * 20, "$2y$04$4cFG3g/xV4Cfe4anWD0iE.hJ2HgapjP2ItY5VTslBBVRksjm6P5OK"),
}
SLOW_HASH = "$2y$12$Mpm3DUjaqwf0npaAtSWjR.E1cXDkWVZ/OrQldmkM0uaPYLFLoRW3a"  # cost 12
PASSWORDS = PasswordFile(id="1", hashes=tuple((name, a[1]) for name, a in ACCOUNTS.items()))
PROTECTED = HttpOptions(passwords=PASSWORDS)


def login(user="apr1", password="secret"):
    return {"Authorization": "Basic " + b64encode(f"{user}:{password}".encode()).decode()}


def list_paths(harness):
    """Return the paths that tasks have received, without the gateway's own probes."""
    return [path for _, method, path in harness.received if method != "OPTIONS"]


async def send_raw(harness, data, *, port=0, then_leave=False):
    """Send bytes, by default to the route's port; return the response's status, if there is one."""
    port = port or harness.proxy.get_route_port("web")
    reader, writer = await asyncio.open_connection(GATEWAY, port)
    writer.write(data)
    if then_leave:
        writer.write_eof()
    line = await reader.readline()
    writer.close()
    return int(line.split()[1]) if line else None
