"""Apply the migrations that the database lacks."""

from pathlib import Path

from database import transaction

with transaction() as cursor:
    cursor.execute("create table if not exists migrations (name text primary key)")
    for path in sorted(Path("migrations").iterdir()):
        cursor.execute("insert into migrations values (%s) on conflict do nothing", [path.name])
        if cursor.rowcount:
            cursor.execute(path.read_text())
