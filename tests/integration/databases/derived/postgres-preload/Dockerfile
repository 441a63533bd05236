# As with TimescaleDB or VectorChord, the extension needs a library that CMD preloads.
FROM postgres:17
COPY preloaded* /usr/share/postgresql/17/extension/
RUN echo 'CREATE EXTENSION preloaded' >/docker-entrypoint-initdb.d/extension.sql
CMD ["postgres", "-c", "shared_preload_libraries=pg_stat_statements"]
