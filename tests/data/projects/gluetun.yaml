# The shape of t-mart/mousehole, docs/docker-compose-examples/gluetun-qb.md
services:
  gluetun:
    image: $HUB/checked:$TAG
    cap_add: [NET_ADMIN]
    devices: ["/dev/net/tun:/dev/net/tun"]
    ports: ["8147:8000", "8148:8148/udp"]
    restart: unless-stopped
  client: {image: $HUB/app:$TAG, network_mode: "service:gluetun", restart: unless-stopped}
  sidecar: {image: $HUB/app:$TAG, network_mode: "service:gluetun", volumes: ["state:/srv/state"], restart: unless-stopped}
volumes: {state: }
---
plan: ["network_mode: not supported", "run both programs in one image", "devices: ignored"]
