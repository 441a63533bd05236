- hosts: localhost
  gather_facts: false
  vars:
    image: "{{ lookup('env', 'IMAGE') }}"
    web_server: [sh, -c, "{{ lookup('env', 'WEB_SERVER') }}"]
  tasks:
    - community.docker.docker_image: {name: "{{ image }}", source: pull}
    - community.docker.docker_image:
        {name: built, source: build, build: {path: "{{ lookup('env', 'HOME') }}/context"}}
    - community.docker.docker_network:
        {name: front, ipam_config: [{subnet: 172.27.0.0/24}], labels: {team: web}}
    - community.docker.docker_volume: {name: data, labels: {team: web}}
    - community.docker.docker_container:
        name: web
        image: built
        command: "{{ web_server }}"
        env: {MODE: test}
        networks: [{name: front, aliases: [www], ipv4_address: 172.27.0.9}]
        published_ports: ["8081:80"]
        volumes: ["data:/data"]
        memory: 64M
        cpus: 0.5
        restart_policy: unless-stopped
        log_options: {max-size: 1m}
        log_driver: json-file
        ulimits: ["nofile:1024:2048"]
        healthcheck: {test: [CMD, wget, -qO-, 127.0.0.1], interval: 1s, retries: 60}
        state: healthy
    - community.docker.docker_container_copy_into:
        {container: web, container_path: /tmp/copied, content: "copied\n", mode: "0644", mode_parse: modern}
    - community.docker.docker_swarm: {state: present, task_history_retention_limit: 3}
    - community.docker.docker_node: {hostname: host0, labels: {zone: a}}
    - community.docker.docker_network: {name: back, driver: overlay}
    - community.docker.docker_secret: {name: password, data: secret}
    - community.docker.docker_config: {name: page, data: configured}
    - community.docker.docker_swarm_service:
        name: api
        image: "{{ image }}"
        command: "{{ web_server }}"
        replicas: 2
        networks: [back]
        publish: [{published_port: 8082, target_port: 80}]
        secrets: [{secret_name: password}]
        configs: [{config_name: page, filename: /tmp/page}]
        placement: {constraints: [node.labels.zone == a]}
        limits: {memory: 64M}
        update_config: {parallelism: 1, order: start-first}
    - community.docker.docker_compose_v2:
        project_name: project
        definition:
          services:
            worker: {image: "{{ image }}", command: [sleep, "999"], init: true}
