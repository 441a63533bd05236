"""The stand-ins, by the tags of the official images.

Each has the paths, variables, volumes, user and signal that the image's manual names. The system
below is BusyBox, and the server's paths are links to its files on this machine.
"""

import io
import shutil
import tarfile
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from tests.integration.cluster.lan import run
from tests.integration.node.images import PASSWD, ImageFile, ImageSpec, busybox_layer, make_layer
from tests.integration.node.program_layers import copy_programs, find_program
from tests.support.programs import PARTS

ENTRYPOINTS = Path(__file__).parent / "entrypoints"
POSTGRES_PARTS = {17: "postgresql17", 18: "postgresql"}
_USER_ID = 999
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_INIT_SCRIPTS = "/docker-entrypoint-initdb.d"
_POSTGRES_PROGRAMS = """
    postgres initdb pg_ctl pg_isready psql pg_dump pg_dumpall pg_restore createdb createuser
    pg_basebackup pg_rewind pg_controldata pg_waldump
"""
# Extensions that applications commonly ask for. The official image has all of `contrib`.
_POSTGRES_EXTENSIONS = """
    plpgsql btree_gin btree_gist citext hstore ltree pg_stat_statements pg_trgm pgcrypto unaccent
"""


@dataclass(frozen=True)
class _Server:
    """The differences between the images.

    folders:  the modes of the folders that belong to the server's user.
    """

    user: str
    home: str
    command: str
    port: int
    layers: list[bytes]
    volumes: list[str]
    folders: dict[str, int]
    variables: dict[str, str] = field(default_factory=dict)
    config: dict[str, str] = field(default_factory=dict)


@cache
def make_image(tag):
    """Return the stand-in for an image such as `postgres:17`."""
    server = (_SERVERS | _FORMER_SERVERS)[tag]()
    scripts = b"".join((ENTRYPOINTS / f"{n}.sh").read_bytes() for n in ("functions", server.user))
    account = f"{server.user}:x:{_USER_ID}:{_USER_ID}::{server.home}:/bin/sh\n"
    files = [
        ImageFile("usr/local/bin/docker-entrypoint.sh", scripts),
        ImageFile("usr/bin/env", "/bin/busybox"),
        ImageFile("var/run", "/run"),
        ImageFile("etc/passwd", PASSWD + account.encode(), 0o644),
        ImageFile("etc/group", f"root:x:0:\n{server.user}:x:{_USER_ID}:\n".encode(), 0o644),
    ]
    own = make_layer(files, directories=("run", _INIT_SCRIPTS[1:]))
    layers = [busybox_layer(), _make_bash(), *server.layers, own, _make_folders(server.folders)]
    config = {
        "Entrypoint": ["docker-entrypoint.sh"],
        "Cmd": [server.command],
        "Env": [f"{name}={value}" for name, value in ({"PATH": _PATH} | server.variables).items()],
        "Volumes": {path: {} for path in server.volumes},
        "ExposedPorts": {f"{server.port}/tcp": {}},
    }
    return ImageSpec([tag], layers, config | server.config)


def _describe_postgres(major):
    programs = [find_program(POSTGRES_PARTS[major], name) for name in _POSTGRES_PROGRAMS.split()]
    prefix, home = programs[0].parents[1], "/var/lib/postgresql"
    share, extensions = prefix / "share", _POSTGRES_EXTENSIONS.split()
    modules = (*extensions, "dict_snowball", "libpqwalreceiver", "utf8_and_iso8859_1")
    files = [prefix / f"lib/{name}.so" for name in modules]
    files += [path for name in extensions for path in share.glob(f"extension/{name}[-.]*")]
    files += [path for path in share.iterdir() if path.is_file()]
    files += [share / name for name in ("timezonesets", "tsearch_data")]
    files += [share / "zoneinfo" / name for name in ("UTC", "GMT", "Etc", "Europe")]

    # This build's clients look for the socket in /tmp.
    settings = b"listen_addresses = '*'\nunix_socket_directories = '/var/run/postgresql, /tmp'\n"
    sample, locales = share / "postgresql.conf.sample", (PARTS / "locale").resolve()
    files.append(locales / "en_US.utf8")
    layout = [
        ImageFile(str(sample)[1:], sample.read_bytes() + settings, 0o644),
        ImageFile(f"usr/lib/postgresql/{major}/lib", str(prefix / "lib")),
        ImageFile(f"usr/share/postgresql/{major}", str(share)),
        ImageFile("usr/lib/locale", str(locales)),
    ]
    if major != 18:  # a Dockerfile can name the same folder of this machine for either version
        layout.append(ImageFile(str(PARTS / POSTGRES_PARTS[18] / "env/share")[1:], str(share)))
    folder = f"/usr/lib/postgresql/{major}/bin"
    data = f"{home}/{major}/docker" if major >= 18 else f"{home}/data"
    volume = home if major >= 18 else data
    return _Server(
        user="postgres",
        home=home,
        command="postgres",
        port=5432,
        layers=[copy_programs(programs, files, folder[1:]), make_layer(layout)],
        volumes=[volume],
        folders={home: 0o1777, volume: 0o1777, "/run/postgresql": 0o3777},
        variables={
            "PATH": f"{_PATH}:{folder}",
            "LANG": "en_US.utf8",
            "PG_MAJOR": str(major),
            "PG_VERSION": run(str(programs[0]), "--version").split()[-1],
            "PGDATA": data,
        },
        config={"StopSignal": "SIGINT"},
    )


def _describe_mysql(part="mysql"):
    names = ("mysqld", "mysql", "mysqldump", "mysqladmin")
    programs = [find_program(part, name) for name in names]
    prefix = programs[0].parents[1]
    files = [prefix / "share/mysql/english", prefix / "lib/plugin/component_reference_cache.so"]
    files += [prefix / f"lib/plugin/{n}.so" for n in ("component_validate_password", "ha_example")]
    return _describe_mysql_kind("mysqld", [copy_programs(programs, files, "usr/bin")], "etc/my.cnf")


def _describe_mariadb(part="mariadb"):
    prefix = find_program(part, "mariadb").parents[1]
    names = ["mariadb", "my_print_defaults", "resolveip"]
    names += [f"mariadb-{name}" for name in ("dump", "admin", "upgrade", "check")]
    programs = [prefix / "bin" / name for name in names]
    server, libraries = prefix / "sbin/mariadbd", [*prefix.glob("lib/*-linux-gnu/lib*.so.*")]
    layout = [
        *(ImageFile(f"usr/sbin/{name}", str(server)) for name in ("mariadbd", "mysqld")),
        ImageFile("usr/bin/mariadb-install-db", (prefix / "bin/mariadb-install-db").read_bytes()),
        ImageFile("usr/local/bin/healthcheck.sh", (ENTRYPOINTS / "healthcheck.sh").read_bytes()),
        ImageFile("usr/share/mysql", str(prefix / "share/mysql")),
        ImageFile("usr/lib/mysql/plugin", str(prefix / "lib/mysql/plugin")),
    ]
    files = [prefix / "share/mysql", prefix / "lib/mysql/plugin/ha_archive.so", *libraries]
    return _describe_mysql_kind(
        "mariadbd",
        [copy_programs([server, *programs], files, "usr/bin"), make_layer(layout)],
        "etc/mysql/my.cnf",
        LD_LIBRARY_PATH=str(libraries[0].parent),
    )


def _describe_mysql_kind(command, layers, settings, **variables):
    files = [ImageFile(settings, (ENTRYPOINTS / "my.cnf").read_bytes(), 0o644)]
    return _Server(
        user="mysql",
        home="/var/lib/mysql",
        command=command,
        port=3306,
        layers=[*layers, make_layer(files, directories=("etc/mysql/conf.d",))],
        volumes=["/var/lib/mysql"],
        folders={"/var/lib/mysql": 0o755, "/run/mysqld": 0o1777},
        variables=variables,
    )


def _describe_mongo():
    names = ("mongod", "mongodump", "mongorestore", "mongoimport", "mongoexport")
    programs = [find_program("mongodb", name) for name in names]
    programs.append(find_program("mongosh", "node"))
    shell = find_program("mongosh", "mongosh")
    modules = next(folder for folder in reversed(shell.parents) if folder.name == "node_modules")
    link = ImageFile("usr/bin/mongosh", str(shell))
    return _Server(
        user="mongodb",
        home="/data/db",
        command="mongod",
        port=27017,
        layers=[copy_programs(programs, [modules], "usr/local/bin"), make_layer([link])],
        volumes=["/data/db", "/data/configdb"],
        folders={"/data/db": 0o755, "/data/configdb": 0o755},
        variables={"HOME": "/data/db", "MONGO_MAJOR": "8.0"},
    )


def _describe_redis():
    programs = [find_program("redis", f"redis-{name}") for name in ("server", "cli")]
    return _Server(
        user="redis",
        home="/home/redis",
        command="redis-server",
        port=6379,
        layers=[copy_programs(programs, folder="usr/local/bin")],
        volumes=["/data"],
        folders={"/data": 0o755},
        config={"WorkingDir": "/data"},
    )


_SERVERS = {
    "postgres:17": lambda: _describe_postgres(17),
    "postgres:18": lambda: _describe_postgres(18),
    "mysql:9": _describe_mysql,
    "mariadb:10.11": _describe_mariadb,
    "mongo:8": _describe_mongo,
    "redis:8": _describe_redis,
}
TAGS = tuple(_SERVERS)
_FORMER_SERVERS = {
    "mysql:8.0": lambda: _describe_mysql("mysql8"),
    "mariadb:10.5": lambda: _describe_mariadb("mariadb105"),
}


@cache
def _make_bash():
    """Return a layer with bash, which users' init scripts name."""
    return copy_programs([Path(shutil.which("bash")).resolve()])


def _make_folders(modes):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, mode in modes.items():
            folder = tarfile.TarInfo(path[1:])
            folder.type, folder.mode = tarfile.DIRTYPE, mode
            folder.uid = folder.gid = _USER_ID
            tar.addfile(folder)
    return buffer.getvalue()
