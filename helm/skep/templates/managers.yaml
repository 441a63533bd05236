{{- $name := include "skep.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "skep.labels" . | nindent 4 }}
    app.kubernetes.io/component: manager
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.managers.replicas }}
  # All at once at first, since the first one is not ready without a majority after an outage.
  # Updates go one by one whatever this says.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  # A new pod has a new address, and caches of the cluster's DNS keep the old one for 30 seconds.
  minReadySeconds: 35
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "skep.selector" . | nindent 6 }}
      app.kubernetes.io/component: manager
  template:
    metadata:
      labels: {{- include "skep.labels" . | nindent 8 }}
        app.kubernetes.io/component: manager
        {{- with .Values.managers.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/settings: {{ include (print .Template.BasePath "/settings.yaml") . | sha256sum }}
        {{- with .Values.managers.annotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "skep.pullSecrets" . | nindent 6 }}
      serviceAccountName: {{ $name }}-managers
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 2377
        runAsGroup: 2377
        fsGroup: 2377
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.managers.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "skep.selector" . | nindent 18 }}
                  app.kubernetes.io/component: manager
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "skep.selector" . | nindent 20 }}
                    app.kubernetes.io/component: manager
          {{- end }}
      {{- with .Values.managers.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.managers.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.managers.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.managers.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- else }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "skep.selector" . | nindent 14 }}
              app.kubernetes.io/component: manager
      {{- end }}
      containers:
        - name: manager
          image: {{ include "skep.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [skep, manager]
          args:
            - --state-dir=/var/lib/skep/swarm
            - --socket=/run/skep/manager.sock
            - --listen=0.0.0.0:2377
            - --advertise=$(POD_NAME).{{ $name }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:2377
            {{- range splitList "\n" (include "skep.managers" . | trim) }}
            - --peer={{ . }}
            {{- end }}
            - --orders=/etc/skep/settings/orders.json
            - --join-token-file=/etc/skep/join/manager-token
            - --unlock-key-file=/etc/skep/join/unlock-key
            {{- if pick .Values.agents.config "insecure-registries" "registry-mirrors" }}
            - --registry-config=/etc/skep/settings/registries.json
            {{- end }}
            - --host=tcp://0.0.0.0:2376
            - --tlscert=/etc/skep/tls/cert.pem
            - --tlskey=/etc/skep/tls/key.pem
            - --tlscacert=/etc/skep/tls/ca.pem
            {{- if .Values.api.dashboard }}
            - --dashboard
            {{- end }}
            - --health=0.0.0.0:9323
            - --log-format=json
            - --log-level={{ .Values.managers.logLevel }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- with .Values.managers.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: cluster, containerPort: 2377}
            - {name: docker, containerPort: 2376}
            - {name: metrics, containerPort: 9323}
          lifecycle:
            # Serve until Kubernetes has taken the pod out of the Service everywhere.
            preStop: {exec: {command: [sleep, "2"]}}
          startupProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 6
          securityContext: {{- include "skep.confined" . | nindent 12 }}
          resources: {{- toYaml .Values.managers.resources | nindent 12 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/skep}
            - {name: run, mountPath: /run/skep}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/skep/settings, readOnly: true}
            - {name: join, mountPath: /etc/skep/join, readOnly: true}
            - {name: tls, mountPath: /etc/skep/tls, readOnly: true}
            {{- with .Values.managers.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        # Keeps the Secrets with tokens and unlock key as the cluster has them.
        - name: tokens
          image: {{ include "skep.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Alone, Python is a pod's first process, which no signal ends unless it asks for it.
          command: [tini, --, /usr/lib/skep/bin/python3, /etc/skep/settings/share_tokens.py]
          args: [/run/skep/manager.sock, {{ $name }}-managers, {{ $name }}-agents]
          securityContext: {{- include "skep.confined" . | nindent 12 }}
          resources:
            requests: {cpu: 5m, memory: 24Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: run, mountPath: /run/skep}
            - {name: settings, mountPath: /etc/skep/settings, readOnly: true}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        - name: settings
          configMap: {name: {{ $name }}-managers}
        - name: join
          secret: {secretName: {{ $name }}-managers, defaultMode: 0440}
        - name: tls
          secret: {{- include "skep.certificates" (dict "root" . "name" (include "skep.serverSecret" .)) | nindent 12 }}
        - name: account
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
        {{- with .Values.managers.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.managers.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.managers.storage.size }}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "skep.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "skep.selector" . | nindent 6 }}
      app.kubernetes.io/component: manager
