#!/bin/sh -e
# MariaDB's `healthcheck.sh --connect --innodb_initialized`. Its account is in the volume.
ask() { mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf --protocol=tcp -Ne "$1"; }
[ "$(ask "SELECT support IN ('YES', 'DEFAULT') FROM information_schema.engines WHERE engine = 'InnoDB'")" = 1 ]
