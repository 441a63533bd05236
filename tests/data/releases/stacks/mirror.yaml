# A second stack writes to the wiki's volume, and publishes a port that it opens only on loopback.
# Release 0.5.0 refuses both.
name: mirror
services:
  app:
    image: busybox
    command: httpd -f -p 127.0.0.1:80 -h /pages
    stop_signal: SIGKILL
    environment: [ROUND]
    ports: ["8080:80"]
    volumes: ["pages:/pages"]
    deploy: {update_config: {monitor: 1s}}
volumes:
  pages: {external: true, name: wiki_pages}
