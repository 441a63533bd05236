# The shape of stefanprodan/dockprom, docker-compose.yml
version: "2.1"
x-all: &all {image: $HUB/app:$TAG, restart: unless-stopped, expose: [8000], networks: [monitor], labels: {group: monitoring}}
services:
  prometheus: {<<: *all, container_name: prometheus, volumes: ["./prometheus:/etc/prometheus", "samples:/prometheus"]}
  alertmanager: {<<: *all, image: $HUB/alertmanager:$TAG, container_name: alertmanager, volumes: ["./alertmanager:/etc/alertmanager"]}
  nodeexporter:
    <<: *all
    container_name: nodeexporter
    command: ["--ignore=^/(sys|proc)($$|/)"]
    volumes: ["/:/rootfs:ro", "/proc:/host/proc:ro", "/sys:/host/sys:ro"]
  cadvisor:
    <<: *all
    container_name: cadvisor
    volumes: ["/:/rootfs:ro", "/var/run:/var/run:rw", "/sys:/sys:ro", "/var/lib/docker:/var/lib/docker:ro"]
  grafana: {<<: *all, container_name: grafana, volumes: ["boards:/var/lib/grafana", "./grafana/provisioning:/etc/grafana/provisioning"]}
  pushgateway: {<<: *all, container_name: pushgateway}
  caddy: {<<: *all, container_name: caddy, ports: ["8111:8000", "8112:8000"], volumes: ["./caddy:/etc/caddy"]}
networks: {monitor: {driver: bridge}}
volumes: {samples: {}, boards: {}}
---
files:
  prometheus/prometheus.yml: scrape
  prometheus/alert.rules: "summary: {{ $labels.instance }} is down"
  alertmanager/config.yml: "text: {{ .CommonAnnotations.summary }}"
  grafana/provisioning/dashboards/hosts.json: '{"legend": "{{name}}"}'
  grafana/provisioning/datasources/main.yml: source
  caddy/Caddyfile: proxy
plan: [/var/lib/docker]
# The machines of the test share their root folder, so no container gets it.
remedy: {'"/:/rootfs:ro", ': "", '"/var/run:/var/run:rw", ': "", "/var/lib/docker:/": "/srv/skep:/"}
