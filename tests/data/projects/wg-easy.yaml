# The shape of wg-easy/wg-easy, docker-compose.yml
version: "3.8"
services:
  wg-easy:
    image: $HUB/app:$TAG
    container_name: wg-easy
    networks: {wg: {ipv4_address: 10.42.42.42, ipv6_address: "fd00:42::42"}}
    volumes: [".:/etc/wireguard"]
    ports: ["8127:8127/udp", "8128:8000/tcp"]
    restart: unless-stopped
    cap_add: [NET_ADMIN, SYS_MODULE]
    sysctls: [net.ipv4.ip_forward=1, net.ipv4.conf.all.src_valid_mark=1, net.ipv6.conf.all.forwarding=1]
networks:
  wg: {driver: bridge, enable_ipv6: true, ipam: {driver: default, config: [{subnet: 10.42.42.0/24}, {subnet: "fd00:42::/120"}]}}
---
refused: true
plan: ["ipv4_address: not supported", "remove it, and connect to the service by its name"]
remedy:
  '{ipv4_address: 10.42.42.42, ipv6_address: "fd00:42::42"}': ""
  # The next plan has a hazard for the project's folder, and asks for a volume.
  '".:/etc/wireguard"]': '"data:/etc/wireguard"]'
  "networks:\n": "volumes: {data: }\nnetworks:\n"
