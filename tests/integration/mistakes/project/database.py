"""Connect to the shop's database."""

import os
from contextlib import closing, contextmanager

import psycopg2


@contextmanager
def transaction():
    connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=5)
    with closing(connection), connection, connection.cursor() as cursor:
        yield cursor
