# The shape of louislam/uptime-kuma, compose.yaml
services:
  uptime-kuma: {image: $HUB/checked:$TAG, hostname: uptime-kuma, volumes: ["./data:/app/data"], ports: ["8129:8000"], restart: unless-stopped}
