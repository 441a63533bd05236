# A service with two unrelated volumes stops for its backups.
name: wiki
services:
  app:
    image: busybox
    command: sleep 1d
    stop_signal: SIGKILL
    environment: [ROUND]
    volumes: ["pages:/pages", "theme:/theme"]
    deploy:
      labels: {skep.backup.schedule: "0 3 1 1 *", skep.backup.stop: "true"}
      update_config: {monitor: 1s}
volumes:
  pages:
  theme:
