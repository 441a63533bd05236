# As in postgis/postgis, an init script creates a template database.
FROM postgres:18
RUN echo 'CREATE DATABASE template_places IS_TEMPLATE true' >/docker-entrypoint-initdb.d/template.sql
