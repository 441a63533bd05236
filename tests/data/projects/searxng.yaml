# The shape of searxng/searxng-docker, docker-compose.yaml
version: "3.7"
services:
  caddy:
    container_name: caddy
    image: $HUB/app:$TAG
    network_mode: host
    volumes: ["./Caddyfile:/etc/caddy/Caddyfile:ro", "certificates:/data:rw", "settings:/config:rw"]
    environment: ["SITE=${SITE:-http://localhost:80}"]
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE, DAC_OVERRIDE]
  redis:
    container_name: redis
    image: $HUB/redis:$TAG
    command: server --save "" --appendonly "no"
    networks: [searxng]
    tmpfs: [/var/lib/redis]
    cap_drop: [ALL]
    cap_add: [SETGID, SETUID, DAC_OVERRIDE]
  searxng:
    container_name: searxng
    image: $HUB/app:$TAG
    restart: always
    networks: [searxng]
    ports: ["127.0.0.1:8146:8000"]
    volumes: ["./searxng:/etc/searxng:rw"]
    cap_drop: [ALL]
    cap_add: [CHOWN, SETGID, SETUID, DAC_OVERRIDE]
    logging: {driver: json-file, options: {max-size: 1m, max-file: "1"}}
networks: {searxng: {ipam: {driver: default}}}
volumes: {certificates: , settings: }
---
files: {Caddyfile: proxy, searxng/settings.yml: settings}
plan: ["add :ro if tasks only read it"]
remedy: {"/etc/searxng:rw": "/etc/searxng:ro"}
