#!/bin/sh -e
# As in the official image, each server migrates first, and exits without its database.
for name in REDMINE_DB_DATABASE REDMINE_DB_PASSWORD SECRET_KEY_BASE; do
    export "$name=$(cat "$(printenv "${name}_FILE")")"
done
[ "$2" != server ] || SCHEMA=/dev/null bundle exec rake db:migrate
exec "$@"
