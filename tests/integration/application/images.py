"""The images of the shop, made of this machine's Python and the real PostgreSQL and Redis."""

import io
import os
import re
import shutil
import sys
import tarfile
from functools import cache
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.integration.node.images import (
    PASSWD,
    ImageFile,
    ImageSpec,
    busybox_layer,
    docker_archive,
    make_layer,
)
from tests.manual.pages import ROOT
from tests.support.programs import require_program

_PYTHON = Path(sys.executable).resolve()
_SHOP = ROOT / "examples/shop/shop.py"
# There is no package server, so the image already has the one package that the shop installs.
_APK = b"""#!/bin/sh
test "$*" = "add --no-cache postgresql-client" && psql --version
"""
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
_MYSQL_ID = 999
_START_MYSQL = """#!/bin/sh -e
if [ ! -e /var/lib/mysql/mysql ]; then {initialize}; fi
password=$(cat "${{MYSQL_ROOT_PASSWORD_FILE:-$MARIADB_ROOT_PASSWORD_FILE}}")
if [ ! -e /var/lib/mysql/shop ]; then
    echo "ALTER USER root@localhost IDENTIFIED BY '$password';" >/tmp/init.sql
    echo "CREATE DATABASE shop;" >>/tmp/init.sql
    set -- --init-file=/tmp/init.sql
fi
exec {server} "$@"
"""
_LIST_MODULES = """
import sys, shop, encodings.idna
for module in [*sys.modules.values()]:
    print(getattr(module, "__file__", None) or "", getattr(module, "__cached__", None) or "")
"""


def push_databases(registry):
    """Push `postgres:18` and `redis:8`."""
    for name, tag, image in (("postgres", "18", _make_postgres()), ("redis", "8", _make_redis())):
        registry.push(name, tag, image.layers, config=image.config, compress=False)


def save_hub_images():
    """Return an archive of stand-ins for the images that examples/shop takes from Docker Hub."""
    return docker_archive(make_hub_images())


def make_hub_images():
    """Return stand-ins for the images that examples/shop takes from Docker Hub."""
    links = [
        ImageFile("bin/python3", str(_PYTHON)),
        ImageFile("usr/bin/env", "/bin/busybox"),
        ImageFile("bin/apk", _APK),
    ]
    python = ImageSpec(
        ["python:3.13-alpine"],
        [busybox_layer(), _make_python_layer(), make_layer(links)],
        {"Env": ["PATH=/usr/local/bin:/bin"]},
    )
    return [python, _make_postgres(), _make_redis()]


def save_database(name):
    """Return an archive of the stand-in for `postgres`, `redis`, `mysql`, `mariadb` or `sqlite`."""
    makers = {"postgres": _make_postgres, "redis": _make_redis, "sqlite": _make_sqlite}
    makers |= {"mysql": _make_mysql, "mariadb": _make_mariadb}
    return docker_archive([makers[name]()])


def _make_mysql():
    programs = [_find("mysql", name) for name in ("mysqld", "mysql", "mysqldump", "mysqladmin")]
    prefix = programs[0].parents[1]
    files = [prefix / "share/mysql/english", prefix / "lib/plugin/component_reference_cache.so"]
    start = _START_MYSQL.format(initialize="mysqld --initialize-insecure", server="mysqld")
    return _make_mysql_image("mysql:9", [_copy(programs, files)], start)


def _make_mariadb():
    prefix = _find("mariadb", "mariadb").parents[1]
    names = ("mariadb", "mariadb-dump", "mariadb-admin", "my_print_defaults", "resolveip")
    programs = [prefix / "sbin/mariadbd", *(prefix / "bin" / name for name in names)]
    script = ImageFile(
        "usr/bin/mariadb-install-db", (prefix / "bin/mariadb-install-db").read_bytes()
    )
    links = [ImageFile(f"usr/{path.relative_to(prefix)}", str(path)) for path in programs]
    links.append(ImageFile("usr/share/mysql", str(prefix / "share/mysql")))
    libraries = [*prefix.glob("lib/*-linux-gnu/lib*.so.?")]
    layers = [_copy(programs, [prefix / "share/mysql", *libraries]), make_layer([script, *links])]
    initialize = "mariadb-install-db --auth-root-authentication-method=normal"
    start = _START_MYSQL.format(initialize=initialize, server="mariadbd")
    variable = f"LD_LIBRARY_PATH={libraries[0].parent}"
    return _make_mysql_image("mariadb:10.11", layers, start, variable)


def _make_mysql_image(tag, layers, start, *variables):
    user = f"mysql:x:{_MYSQL_ID}:{_MYSQL_ID}::/tmp:/bin/sh\n".encode()
    settings = b"[client]\nsocket=/tmp/sock\n[mysqld]\nsocket=/tmp/sock\ndatadir=/var/lib/mysql\n"
    own = [
        ImageFile("bin/start", start.encode()),
        ImageFile("etc/passwd", PASSWD + user, 0o644),
        ImageFile("etc/my.cnf", settings + b"pid-file=/tmp/pid\n", 0o644),
    ]
    data = _make_data_folder("/var/lib/mysql", _MYSQL_ID)
    config = {"Cmd": ["start"], "Env": ["PATH=/bin:/usr/bin", *variables]}
    return ImageSpec([tag], [busybox_layer(), *layers, make_layer(own), data], config)


def _make_sqlite():
    """Return an application that keeps its database open, so that rows stay in the log."""
    layers = [busybox_layer(), _copy([Path(shutil.which("sqlite3"))])]
    statements = "PRAGMA journal_mode=WAL; PRAGMA schema_version;"
    script = f"(echo '{statements}'; sleep 1000) | sqlite3 -cmd '.timeout 30000' /data/app.db"
    return ImageSpec(["app:1"], layers, {"Cmd": ["sh", "-c", script], "StopSignal": "SIGKILL"})


def _make_postgres():
    """Return PostgreSQL, with the volume that the official image declares."""
    names = ("postgres", "initdb", "pg_ctl", "pg_dump", "pg_dumpall", "pg_isready", "psql")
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
    return ImageSpec(["postgres:17"], layers, config)


def _make_redis():
    layers = [
        busybox_layer(),
        _copy([_find("redis", f"redis-{name}") for name in ("server", "cli")]),
    ]
    config = {"Cmd": ["redis-server"], "WorkingDir": "/data", "Volumes": {"/data": {}}}
    return ImageSpec(["redis:8"], layers, config)


def push_shop(registry, version):
    """Push `shop:VERSION`."""
    config = {"Cmd": ["shop", "web"], "Env": ["PATH=/bin", f"VERSION={version}"]}
    program = ImageFile("bin/shop", f"#!{_PYTHON} -IS\n".encode() + _SHOP.read_bytes())
    layers = [busybox_layer(), _make_python_layer(), make_layer([program])]
    registry.push("shop", version, layers, config=config, compress=False)


@cache
def _make_python_layer():
    """Return Python with the modules that the shop imports, and psql."""
    script = f"import sys; sys.path.append({str(_SHOP.parent)!r})\n{_LIST_MODULES}"
    modules = map(Path, run(str(_PYTHON), "-ISB", "-c", script).split())
    files = [path for path in modules if path.exists() and _SHOP.parent not in path.parents]
    # Python finds its library by this file, and by the folder of compiled modules.
    files += [Path(os.__file__), *list(Path(os.__file__).parent.glob("lib-dynload/*"))[:1]]
    return _copy([_PYTHON, _find("postgresql", "psql")], files)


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


def _make_data_folder(path=_DATA, owner=_POSTGRES_ID):
    folder = tarfile.TarInfo(path[1:])
    folder.type, folder.mode, folder.uid, folder.gid = tarfile.DIRTYPE, 0o700, owner, owner
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        tar.addfile(folder)
    return buffer.getvalue()
