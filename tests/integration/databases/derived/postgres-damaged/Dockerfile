# The script of `sed` in /damage edits each dump.
FROM postgres:17
COPY pg_dumpall /usr/local/bin/
RUN touch /damage
