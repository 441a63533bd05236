"""The web server: POST /NUMBER places an order with a photo, and GET / shows the last order."""

import os
from pathlib import Path

from database import transaction

SECRET_KEY = os.environ["SECRET_KEY"]
if not SECRET_KEY:
    raise ValueError("SECRET_KEY must not be empty")


def application(request, start_response):
    currency = os.environ["CURRENCY"]
    with transaction() as cursor:
        if request["REQUEST_METHOD"] == "POST":
            order = int(request["PATH_INFO"][1:])
            Path(f"/uploads/{order}").write_bytes(request["wsgi.input"].read())
            cursor.execute("insert into orders (number) values (%s)", [order])
        cursor.execute("select max(number) from orders")
        text = f"order {cursor.fetchone()[0]} in {currency}"
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [text.encode()]
