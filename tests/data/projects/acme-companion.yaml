# The shape of nginx-proxy/acme-companion, docs/Docker-Compose.md (two containers)
version: "2"
services:
  nginx-proxy:
    image: $HUB/app:$TAG
    container_name: nginx-proxy
    ports: ["8144:8000", "443:8000"]
    volumes: ["conf:/etc/nginx/conf.d", "html:/usr/share/nginx/html", "certs:/etc/nginx/certs:ro", "/var/run/docker.sock:/tmp/docker.sock:ro"]
    network_mode: bridge
  acme-companion:
    image: $HUB/app:$TAG
    container_name: nginx-proxy-acme
    volumes_from: [nginx-proxy]
    volumes: ["certs:/etc/nginx/certs:rw", "acme:/etc/acme.sh", "/var/run/docker.sock:/var/run/docker.sock:ro"]
    network_mode: bridge
volumes: {conf: , html: , certs: , acme: }
---
refused: true
plan: ["volumes_from: not supported: mount the same named volume in both services"]
remedy: {"volumes_from: [nginx-proxy]\n    volumes: [": 'volumes: ["conf:/etc/nginx/conf.d", "html:/usr/share/nginx/html", '}
