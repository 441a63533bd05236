services:
  db:
    image: app:1
  app:
    image: app:1
    build: {context: ., args: [A=1]}
    cgroup_parent: parent
    cgroupns_mode: host
    container_name: app
    depends_on: [db]
    devices: [/dev/fuse]
    domainname: example.com
    entrypoint: []
    expose: [80]
    external_links: [other]
    ipc: host
    links: ["db:database"]
    mac_address: 02:42:ac:11:00:02
    network_mode: host
    networks: {default: {ipv4_address: 10.0.0.5, ipv6_address: "fd00::5"}}
    pid: host
    ports: ["127.0.0.1:8080:80", "[::1]:8081:81", "0.0.0.0:8082:82"]
    privileged: true
    restart: "no"
    security_opt: ["no-new-privileges:true"]
    shm_size: 1g
    tmpfs: /run
    userns_mode: host
    volumes:
      - ./a:/a:z,ro,cached
      - {type: bind, source: /b, target: /b, bind: {create_host_path: true}}
      - {type: tmpfs, target: /c, tmpfs: {mode: 0700}}
