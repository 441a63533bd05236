"""Everyday mistakes, deployed onto a running application with gunicorn and PostgreSQL."""
