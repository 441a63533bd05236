# What `helm install` takes; values.schema.json refuses anything else. docs/reference/kubernetes.md is the manual.
image:
  # Built by packaging/image/Dockerfile and pushed where your nodes pull from.
  repository: skep
  tag: ""  # the chart's appVersion
  digest: ""  # sha256:…, to pin the image
  pullPolicy: IfNotPresent
  pullSecrets: []  # names

fullnameOverride: ""  # the objects' name instead of the release's; set it only at the installation
clusterDomain: cluster.local

managers:
  replicas: 3  # 1, 3, 5 or 7
  # Managers encrypt their state with a key that only a Secret has.
  autolock: true
  # Ranges for overlay networks, away from those of pods and services; [] is 10.0.0.0/8.
  addressPools: []
  subnetSize: 24
  storage:
    size: 5Gi
    className: ""  # the cluster's default
  # required: never two managers on one machine; preferred: if there are machines enough.
  antiAffinity: required
  logLevel: info
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
  nodeSelector: {}
  tolerations: []
  annotations: {}
  podLabels: {}
  priorityClassName: ""
  topologySpreadConstraints: []  # [] spreads them over zones where that is possible
  env: []  # as in a container
  # More volumes, such as a registry's certificate below /etc/skep/certs.d, for signed images.
  extraVolumes: []
  extraVolumeMounts: []

api:
  service:
    type: ClusterIP
    port: 2376
    annotations: {}
  # More names and addresses under which clients reach the API.
  names: []
  addresses: []
  # Secrets with ca.pem, cert.pem and key.pem, of the server and of its clients; "" makes them.
  serverSecret: ""
  clientSecret: ""
  # kubernetes: these Secrets have ca.crt, tls.crt and tls.key instead, as those of cert-manager.
  secretFormat: docker
  # Serve the dashboard at /dashboard/ on the API's port. It needs an access policy.
  dashboard: false

agents:
  enabled: true
  # On the machines: images, containers and volumes; the daemon's socket.
  dataRoot: /var/lib/skep
  runRoot: /run/skep
  # Keys of daemon.json, see docs/reference/configuration.md.
  config: {}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  nodeSelector: {}
  tolerations: []
  annotations: {}
  podLabels: {}
  priorityClassName: ""
  env: []  # of the daemon, as in a container: HTTPS_PROXY, for example
  # Paths of the machines that services may bind-mount. Any other path is one of the agent's pod.
  hostPaths: []
  # More volumes of the daemon, such as a registry's certificate below /etc/skep/certs.d.
  extraVolumes: []
  extraVolumeMounts: []

backup:
  schedule: ""  # as in cron; "" for no backups
  claimName: ""  # an existing PersistentVolumeClaim for the files
  keySecret: ""  # an existing Secret whose entry `key` encrypts them
  keep: 14

# Services of Kubernetes for ports that services of the swarm publish:
#   - {name: web, port: 80, published: 8080, protocol: TCP, type: LoadBalancer}
published: []

networkPolicy:
  enabled: true
  # Who may use the Docker API and read measurements, as `from` of a NetworkPolicy; [] is everybody.
  apiFrom: []
  metricsFrom: []

serviceMonitor:
  enabled: false  # needs the Prometheus operator
  interval: 30s
  labels: {}

# Alert rules, and a ConfigMap for Grafana's sidecar. Both need serviceMonitor: docs/reference/prometheus.md.
prometheusRule:
  enabled: false
  labels: {}
grafanaDashboard:
  enabled: false
  labels: {grafana_dashboard: "1"}
  annotations: {}
