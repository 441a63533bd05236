#!/bin/sh -e
# MediaWiki's two commands for the database. The installer refuses to run beside LocalSettings.php.
tables=$(echo 'SHOW TABLES' | php maintenance/sql.php --json)
if ! echo "$tables" | grep -qw page; then
    MW_CONFIG_FILE=/tmp/LocalSettings.php php maintenance/install.php --confpath /tmp --dbserver db --dbname wiki \
        --dbuser "$(cat /run/secrets/db_user)" --dbpassfile /run/secrets/db_password \
        --pass "$(cat /proc/sys/kernel/random/uuid)" Notes admin
fi
exec php maintenance/update.php --quick
