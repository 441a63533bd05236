"""The mistakes, as changes to the files in project/."""

from dataclasses import dataclass
from shlex import quote


@dataclass(frozen=True)
class Mistake:
    """A change that must not break the site unnoticed.

    change:  shell commands that make the mistake.
    cause:   a pattern for the words in which the deploy names the cause.
    is_harmless:  the deploy succeeds, and the site works.
    interrupts:   requests may fail, because the database or the port's owner changes.
    repair:  SQL that undoes the mistake, since a rollback does not undo a migration.
    """

    change: str
    cause: str
    flags: str = ""
    is_harmless: bool = False
    interrupts: bool = False
    repair: str = ""


def _edit(script, file="compose.yaml"):
    return f"sed -i -E {quote(script)} {file}"


def _add_key(service, line):
    return _edit(f"s|^  {service}:|&\\n    {line}|")


def _migrate(sql):
    return f"echo {quote(sql)} >migrations/3.sql"


MISTAKES = {
    # Ports and addresses
    "loopback address": Mistake(
        _edit("s/0.0.0.0/127.0.0.1/"), r"listens on 127\.0\.0\.1:8000 only"
    ),
    "other port in the command": Mistake(_edit("s/0.0.0.0:8000/0.0.0.0:9000/"), r"listens .*9000"),
    "wrong target port": Mistake(_edit("s/8080:8000/8080:80/"), r"listens .*8000"),
    "swapped ports": Mistake(_edit("s/8080:8000/8000:8080/"), r"port 8080"),
    "ports removed": Mistake(_edit("/ports:/d"), r"port 8080"),
    # Code and commands
    "syntax error": Mistake("echo 'def (' >>app.py", "SyntaxError"),
    "missing package": Mistake(_edit("1a import stripe", "app.py"), "No module named 'stripe'"),
    "mistyped command": Mistake(_edit("s/gunicorn/gunicron/"), "gunicron.*not found"),
    "slow crash before listening": Mistake(
        _edit("s/command: (gunicorn.*)/command: sh -c 'sleep 40; python3 assets.py \\&\\& \\1'/"),
        "can't open file .*assets.py",
    ),
    "slow crash while loading": Mistake(
        _edit("1a import time; time.sleep(15); open('model.bin')", "app.py"),
        "No such file .*model.bin",
    ),
    "error in every request": Mistake(_edit("s/fetchone/fetch_one/", "app.py"), "fetch_one"),
    "crashing worker": Mistake(_edit("1a import celery", "worker.py"), "No module named 'celery'"),
    "failing build": Mistake("echo 'COPY assets assets' >>Dockerfile", "assets.*not found"),
    "too little memory": Mistake(_add_key("web", "mem_limit: 8m"), "out of memory|lack of memory"),
    # Variables and files
    "variable missing at the start": Mistake(
        _edit("/SECRET_KEY/d", ".env"), "SECRET_KEY (must not be empty|is not set)"
    ),
    "variable missing in requests": Mistake(_edit("/CURRENCY/d"), "KeyError: 'CURRENCY'"),
    "no .env file": Mistake("rm .env", "DB_PASSWORD.* not set"),
    "password changed only in .env": Mistake(
        _edit("s/DB_PASSWORD=/&new-/", ".env"), r"Hazard \(credential\).*POSTGRES_PASSWORD"
    ),
    "database at localhost": Mistake(_edit("s/@db/@localhost/"), "localhost.*Connection refused"),
    "mistyped key": Mistake(_edit("s/^  environment/  enviroment/"), "did you mean environment"),
    # Migrations
    "failing migration": Mistake(_migrate("alter table order add note text"), "syntax error at"),
    "forgotten migration": Mistake(
        _edit(r"s/max\(number\)/max(total)/", "app.py"), 'column "total" does not exist'
    ),
    "migration that breaks the code": Mistake(
        _migrate("alter table orders rename number to id"),
        '(?s)shop_migrate is not undone.*column "number" .*does not exist',
        interrupts=True,
        repair="alter table orders rename id to number; delete from migrations where name > '3'",
    ),
    # Data and names
    "renamed volume": Mistake(_edit("s/pgdata/postgres_data/"), r"Hazard \(data\).*shop_pgdata"),
    "volume at another path": Mistake(
        _edit("s|/postgresql/data|/postgres/data|"), r"Hazard \(data\).*/var/lib/postgres"
    ),
    "uploads not mounted": Mistake(_edit("/uploads:/d"), r"Hazard \(data\).*shop_uploads"),
    "two database replicas": Mistake(_add_key("db", "scale: 2"), "shop_pgdata"),
    "bad database option": Mistake(
        _add_key("db", "command: -c max_conections=50"),
        'unrecognized configuration parameter "max_conections"',
        interrupts=True,
    ),
    "renamed database": Mistake(
        _edit(r"s/\bdb:/postgres:/"), r'DATABASE_URL.*\bdb\b|host name "db"', "--prune"
    ),
    "renamed project": Mistake(_edit("s/name: shop/name: store/"), "8080.*shop_web"),
    "renamed web server": Mistake(
        _edit("s/^  web:/  site:/"), "shop_site", "--prune", is_harmless=True, interrupts=True
    ),
    "old checkout": Mistake("git checkout -q HEAD~", "is older than the deployed commit"),
}
