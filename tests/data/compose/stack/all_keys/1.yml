version: "3.13"
services:
  short:
    image: registry.example.com:5000/team/app:1.2
    command: serve --name "a b" 'c "d"' e\ f "g\"h\n" '' x#y
    entrypoint: /bin/sh -c 'exec "$$@"' --
    cap_add: [net_admin, CAP_SYS_TIME, chown]
    cap_drop: [CHOWN, mknod]
    configs: [settings, shared_config]
    secrets: [token, shared_secret, named]
    dns: 192.0.2.53
    dns_search: example.com
    env_file: app.env
    environment: [B=2, A=1=1, EMPTY=, FROM_SHELL, NOT_SET]
    extra_hosts: ["b:192.0.2.2", "a=192.0.2.1", "six:2001:db8::1", "seven=[2001:db8::2]"]
    healthcheck: {test: curl -f localhost || exit 1, interval: 4.1s}
    labels: [a=1, bare]
    networks: [front, default, old_style]
    ports:
      - 3000
      - "8-11"
      - "8000-8002:80-82"
      - "9090-9091:90/UDP"
      - 22:22
      - 53:53/udp
    restart: on-failure:3
    sysctls: [net.core.somaxconn=1024]
    ulimits: {nproc: 65535, core: 0, memlock: -1}
    volumes:
      - /anonymous
      - data:/data
      - data:/copy:ro,nocopy
      - ./sub/../html/:/html:ro
      - .:/project
      - ../up:/up:rshared
      - ~/home:/home
      - /etc//ssl/:/ssl:rw
      - nfs:/nfs
      - outside:/outside
    deploy:
      labels: [b=2]
  long:
    image: app
    command: [serve, "a b", ""]
    entrypoint: [/init]
    cap_add: [ALL, NET_RAW]
    cap_drop: [ALL]
    configs:
      - {source: settings, target: /etc/app.conf, uid: "1", gid: "2", mode: 0440}
      - {source: settings, target: /etc/copy.conf, mode: 0o400}
    secrets:
      - {source: token, target: other, mode: 0}
      - {source: named, mode: 292}
    dns: [192.0.2.53, 192.0.2.54]
    dns_search: [a.example.com, b.example.com]
    env_file: [app.env, sub/more.env]
    environment: {SHARED: inline, FROM_SHELL: null, Z: z, A_B: "1", A: "2"}
    extra_hosts: {db: 192.0.2.3, db-2: 192.0.2.4, a: "::1"}
    healthcheck:
      test: [CMD, check, "--port=80"]
      interval: 1m30s
      timeout: 1500ms
      start_period: 1h
      start_interval: .5s
      retries: 5
    hostname: "{{.Node.Hostname}}"
    init: true
    isolation: default
    labels: {a: "1", empty: null}
    logging: {driver: json-file, options: {max-size: 10m, max-file: 3, tag: null}}
    networks:
      front: {aliases: [www, api], driver_opts: {a: 1}}
      back:
      renamed: {}
    oom_score_adj: -500
    ports:
      - {target: 80, published: 8080, protocol: tcp, mode: host}
      - {target: 81}
      - {target: 82, published: 82, protocol: sctp}
    read_only: true
    stdin_open: true
    stop_grace_period: 0s
    stop_signal: SIGUSR1
    sysctls: {net.ipv4.ip_forward: 1}
    tty: true
    ulimits: {nofile: {soft: 1024, hard: 4096}}
    user: "1000:1000"
    working_dir: /srv
    volumes:
      - {type: volume, source: data, target: /data, volume: {nocopy: true, subpath: part}}
      - {type: volume, target: /anonymous}
      - {type: bind, source: html, target: /html, read_only: true, consistency: cached}
      - {type: bind, source: /mnt, target: /mnt, bind: {propagation: rslave}}
      - {type: bind, source: /srv, target: /srv, bind: {}}
      - {type: tmpfs, target: /tmp, tmpfs: {size: 1000000}}
      - {type: tmpfs, target: /run}
      - {type: volume, source: outside_old_style, target: /old}
    deploy:
      mode: replicated
      replicas: 3
      endpoint_mode: vip
      labels: {c: 3}
      update_config: {parallelism: 0, delay: 10s, failure_action: rollback, monitor: 1m, max_failure_ratio: 0.3, order: start-first}
      rollback_config: {}
      resources:
        limits: {cpus: "0.57", memory: 1.5G, pids: 100}
        reservations:
          cpus: ".25"
          memory: 20 MiB
          generic_resources: [{discrete_resource_spec: {kind: gpu, value: 2}}]
      restart_policy: {condition: on-failure, delay: 5s, max_attempts: 0, window: 2m}
      placement:
        constraints: [node.role == worker, node.labels.zone != b]
        preferences: [{spread: node.labels.zone}]
        max_replicas_per_node: 2
  everywhere:
    image: app@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    healthcheck: {disable: true, interval: 1s}
    networks: [host]
    restart: always
    deploy: {mode: global, resources: {limits: {}}}
  job:
    image: app:1
    command: ""
    dns: []
    logging: {}
    networks: []
    healthcheck: {}
    deploy: {mode: replicated-job, replicas: 2, restart_policy: {}}
  global_job:
    image: app:1
    restart: unless-stopped
    deploy: {mode: global-job}
  stopped:
    image: app:1
    init: false
    deploy: {replicas: 0, endpoint_mode: DNSRR}
networks:
  front:
  back:
    driver: overlay
    driver_opts: {com.docker.network.driver.mtu: 1400}
    internal: true
    attachable: true
    labels: [tier=back]
    ipam: {driver: default, config: [{subnet: 10.77.0.0/24}]}
  renamed: {name: a_network, ipam: {config: [{subnet: 10.78.0.0/24}]}}
  old_style: {external: {name: outside}}
  host: {external: true}
  unused:
volumes:
  data:
  nfs: {name: "nfs-{{.Task.Slot}}", driver: local, driver_opts: {type: nfs, o: "addr=192.0.2.9", device: ":/x"}, labels: {a: b}}
  outside: {external: true}
  outside_old_style: {external: {name: legacy}}
secrets:
  token: {file: ./sub/token.txt, labels: {a: b}}
  named: {file: sub/token.txt, name: a_secret, template_driver: golang}
  unused: {file: app.env}
  shared_secret: {external: true, name: outside}
configs:
  settings: {file: app.env, template_driver: golang, labels: [a=b]}
  shared_config: {external: true, name: outside}
