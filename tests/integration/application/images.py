"""The images of the shop, made of this machine's Python and the real PostgreSQL and Redis."""

import io
import os
import re
import sys
import tarfile
from functools import cache
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.integration.node.images import PASSWD, ImageFile, busybox_layer, make_layer
from tests.support.programs import require_program

_POSTGRES_ID = 70
_DATA = "/var/lib/postgresql/data"
# It behaves as the official image's: an empty volume becomes a new database, without complaint.
_START_POSTGRES = b"""#!/bin/sh -e
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    initdb -N --no-locale --auth-local=trust --auth-host=scram-sha-256 \\
        --pwfile="$POSTGRES_PASSWORD_FILE"
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    pg_ctl -w -o "-h ''" start
    for script in /docker-entrypoint-initdb.d/*.sql; do psql -v ON_ERROR_STOP=1 -f "$script"; done
    pg_ctl -w stop
fi
exec postgres -h '*'
"""
_LIST_MODULES = """
import sys, shop, encodings.idna
for module in [*sys.modules.values()]:
    print(getattr(module, "__file__", None) or "", getattr(module, "__cached__", None) or "")
"""


def push_databases(registry):
    """Push `postgres:18` and `redis:8`, with the volumes that the official images declare."""
    names = ("postgres", "initdb", "pg_ctl", "pg_dump", "pg_isready", "psql")
    programs = [_find("postgresql", name) for name in names]
    prefix = programs[0].parents[1]
    share = prefix / "share"
    files = [prefix / "lib/plpgsql.so", prefix / "lib/dict_snowball.so"]
    files += [path for path in share.iterdir() if path.is_file()]
    files += [*share.glob("extension/plpgsql*"), *share.glob("timezonesets/*")]
    files += [*share.glob("tsearch_data/*"), share / "zoneinfo/UTC", share / "zoneinfo/GMT"]
    user = f"postgres:x:{_POSTGRES_ID}:{_POSTGRES_ID}::/tmp:/bin/sh\n".encode()
    own = [ImageFile("bin/start", _START_POSTGRES), ImageFile("etc/passwd", PASSWD + user, 0o644)]
    layers = [busybox_layer(), _copy(programs, files), make_layer(own), _make_data_folder()]
    config = {
        "Cmd": ["start"],
        "Env": ["PATH=/bin", f"PGDATA={_DATA}"],
        "User": "postgres",
        "StopSignal": "SIGINT",
        "Volumes": {_DATA: {}},
    }
    registry.push("postgres", "18", layers, config=config, compress=False)
    layers = [busybox_layer(), _copy([_find("redis", "redis-server")])]
    config = {"Cmd": ["redis-server"], "WorkingDir": "/data", "Volumes": {"/data": {}}}
    registry.push("redis", "8", layers, config=config, compress=False)


def push_shop(registry, version):
    """Push `shop:VERSION`."""
    config = {"Cmd": ["shop", "web"], "Env": ["PATH=/bin", f"VERSION={version}"]}
    registry.push("shop", version, _make_shop_layers(), config=config, compress=False)


@cache
def _make_shop_layers():
    python, source = Path(sys.executable).resolve(), Path(__file__).with_name("shop.py")
    script = f"import sys; sys.path.append({str(source.parent)!r})\n{_LIST_MODULES}"
    modules = map(Path, run(str(python), "-ISB", "-c", script).split())
    files = [path for path in modules if path.exists() and source.parent not in path.parents]
    # Python finds its library by this file, and by the folder of compiled modules.
    files += [Path(os.__file__), *list(Path(os.__file__).parent.glob("lib-dynload/*"))[:1]]
    program = ImageFile("bin/shop", f"#!{python} -IS\n".encode() + source.read_bytes())
    system = _copy([python, _find("postgresql", "psql")], files)
    return [busybox_layer(), system, make_layer([program])]


def _find(part, name):
    return require_program(name, part).resolve()


def _copy(programs, files=()):
    """Return a layer with programs, files and their libraries, at this machine's paths."""
    linked = [*programs, *(path for path in files if path.suffix == ".so")]
    libraries = re.findall(r"(/\S+) \(0x", run("ldd", *map(str, linked)))
    paths = sorted({os.path.normpath(path) for path in (*programs, *files, *libraries)})
    buffer = io.BytesIO()
    # Times are kept, since Python compares them with those of its compiled modules.
    with tarfile.open(fileobj=buffer, mode="w", dereference=True) as tar:
        for path in paths:
            tar.add(path, path[1:])
        for program in programs:
            link = tarfile.TarInfo(f"bin/{program.name}")
            link.type, link.linkname = tarfile.SYMTYPE, str(program)
            tar.addfile(link)
    return buffer.getvalue()


def _make_data_folder():
    folder = tarfile.TarInfo(_DATA[1:])
    folder.type, folder.mode, folder.uid, folder.gid = tarfile.DIRTYPE, 0o700, *[_POSTGRES_ID] * 2
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        tar.addfile(folder)
    return buffer.getvalue()
