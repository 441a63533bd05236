"""Runs in a container on each node: inserts rows, and records each acknowledgement in /acks.

One session uses the service's name. Three more go straight to the members, so that no reset by
Skep hides an unsafe primary. No session has a time-out, or cancels a statement.
"""

import os
import secrets
import threading
import time
from contextlib import closing, suppress

import psycopg2

_INSERT = "INSERT INTO entries VALUES (%s) RETURNING left(pg_walfile_name(pg_current_wal_lsn()), 8)"


def write_rows(host, journal):
    settings = {"connect_timeout": 2, "target_session_attrs": "read-write"}
    if host != "db":  # nothing resets a direct session to a task that is gone
        settings |= {"keepalives_idle": 30, "keepalives_interval": 5, "tcp_user_timeout": 60_000}
    with closing(psycopg2.connect(host=host, user="postgres", **settings)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        while True:
            key, start_s = secrets.token_hex(8), time.monotonic()
            cursor.execute(_INSERT, [key])
            timeline = int(cursor.fetchone()[0], 16)
            fields = key, os.environ["NODE"], host, timeline, start_s, time.monotonic()
            os.write(journal, " ".join(map(str, fields)).encode() + b"\n")
            time.sleep(0.05)


def keep_writing(host):
    journal = os.open("/acks/journal", os.O_WRONLY | os.O_APPEND)
    while True:
        with suppress(psycopg2.Error):
            write_rows(host, journal)
        time.sleep(0.2 if host == "db" else 3)


for name in ("db", "db-1", "db-2", "db-3"):
    threading.Thread(target=keep_writing, args=(name,)).start()
