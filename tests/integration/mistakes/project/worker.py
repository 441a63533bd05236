"""The worker: it ships each order, by copying its photo into its row."""

import signal
import sys
import time
from pathlib import Path

import psycopg2
from database import transaction

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
while True:
    try:
        with transaction() as cursor:
            cursor.execute("select number from orders where shipped is null for update")
            for [order] in cursor.fetchall():
                photo = Path(f"/uploads/{order}").read_text()
                cursor.execute("update orders set shipped = %s where number = %s", [photo, order])
    except psycopg2.Error as error:  # as a task queue does, it outlives a failed job
        sys.stderr.write(str(error))
    time.sleep(1)
