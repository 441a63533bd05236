#!/bin/sh -e
# As in NetBox's image, each replica of the web server migrates before it listens.
netbox migrate --no-input
exec gunicorn --bind=0.0.0.0:8080 --threads=4 --timeout=120 netbox.wsgi
