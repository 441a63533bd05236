# The shape of pi-hole/docker-pi-hole, examples/docker-compose.yml.example
services:
  pihole:
    container_name: pihole
    image: $HUB/checked:$TAG
    ports: ["53:8000/tcp", "53:53/udp", "67:67/udp", "8145:8000/tcp"]
    environment: {TZ: Europe/Paris}
    volumes: ["./etc-pihole:/etc/pihole", "./etc-dnsmasq.d:/etc/dnsmasq.d"]
    cap_add: [NET_ADMIN]
    restart: unless-stopped
