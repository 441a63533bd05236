# For MySQL and MariaDB.
if command -v mariadbd >/dev/null; then client=mariadb; else client=mysql; fi
server=${client}d
case $1 in "$server" | mysqld) shift ;; -*) ;; *) exec "$@" ;; esac
for suffix in ROOT_PASSWORD DATABASE USER PASSWORD; do
    read_variables "MYSQL_$suffix" "MARIADB_$suffix"
    [ $client = mysql ] || eval "MYSQL_$suffix=\${MARIADB_$suffix:-\$MYSQL_$suffix}"
done
leave_root mysql /var/lib/mysql "$server" "$@"
[ ! -e /var/lib/mysql/mysql ] || exec "$server" "$@"

[ -n "$MYSQL_ROOT_PASSWORD$MYSQL_ALLOW_EMPTY_PASSWORD" ] || refuse "set the password of root"
case $client in
mysql) mysqld "$@" --initialize-insecure ;;
mariadb) mariadb-install-db "$@" --skip-test-db --auth-root-authentication-method=normal ;;
esac

# The temporary server answers a ping, but has no TCP port.
"$server" "$@" --skip-networking &
sql() { "$client" -u root "$@"; }
until sql -e 'DO 1' 2>/dev/null; do kill -0 $!; sleep 0.2; done
sql -e "CREATE USER root IDENTIFIED BY '$MYSQL_ROOT_PASSWORD'; GRANT ALL ON *.* TO root WITH GRANT OPTION;
    DROP USER IF EXISTS root@'$(hostname)', root@'127.0.0.1', root@'::1';
    ALTER USER root@localhost IDENTIFIED BY '$MYSQL_ROOT_PASSWORD'"
export MYSQL_PWD="$MYSQL_ROOT_PASSWORD"
[ -z "$MYSQL_DATABASE" ] || sql -e "CREATE DATABASE $MYSQL_DATABASE"
[ -z "$MYSQL_USER" ] ||
    sql -e "CREATE USER $MYSQL_USER IDENTIFIED BY '$MYSQL_PASSWORD'; GRANT ALL ON $MYSQL_DATABASE.* TO $MYSQL_USER"
if [ $client = mariadb ]; then
    token=$(cat /proc/sys/kernel/random/uuid)
    sql -e "CREATE USER healthcheck@localhost IDENTIFIED BY '$token'"
    port=$(mariadbd "$@" --verbose --help 2>/dev/null | sed -n 's/^port  *//p')
    printf '%s\n' '[client]' "port=$port" user=healthcheck "password=$token" >/var/lib/mysql/.my-healthcheck.cnf
fi
for script in /docker-entrypoint-initdb.d/*; do
    case $script in
    *.sh) . "$script" ;;
    *.sql) sql $MYSQL_DATABASE <"$script" ;;
    esac
done
kill $!
wait
exec "$server" "$@"
