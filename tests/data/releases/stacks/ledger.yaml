# A service starts only if its two volumes match, as a database with its log does.
name: ledger
services:
  app:
    image: busybox
    command: sh -c 'touch /rows/n /log/n; cmp /rows/n /log/n && touch /tmp/up && exec sleep 1d'
    healthcheck: {test: test -e /tmp/up, interval: 1s}
    stop_signal: SIGKILL
    environment: [ROUND]
    volumes: ["rows:/rows", "log:/log"]
    deploy:
      labels: {skep.backup.schedule: "0 3 1 1 *"}
      restart_policy: {delay: 1s}
      update_config: {monitor: 1s}
volumes:
  rows:
  log:
