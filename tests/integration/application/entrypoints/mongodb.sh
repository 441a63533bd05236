# There is no `mongosh`, so scripts in /docker-entrypoint-initdb.d do not run.
case $1 in mongod) shift ;; -*) ;; *) exec "$@" ;; esac
leave_root mongodb "/data/db /data/configdb" mongod "$@"
read_variables MONGO_INITDB_ROOT_USERNAME MONGO_INITDB_ROOT_PASSWORD
if [ -n "$MONGO_INITDB_ROOT_USERNAME" ]; then
    if [ ! -e /data/db/WiredTiger ]; then
        # The temporary server listens on loopback, and asks for no password.
        mongod $(printf '%s\n' "$@" | grep -vxE -e '--auth|--bind_ip_all') --fork --logpath /tmp/init.log
        create-root "$MONGO_INITDB_ROOT_USERNAME" "$MONGO_INITDB_ROOT_PASSWORD"
        mongod --shutdown
    fi
    case " $* " in *" --auth "*) ;; *) set -- "$@" --auth ;; esac
fi
case " $* " in *" --bind_ip"*) ;; *) set -- "$@" --bind_ip_all ;; esac
exec mongod "$@"
