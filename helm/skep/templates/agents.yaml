{{- if .Values.agents.enabled }}
{{- $name := include "skep.name" . }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}-agents
  labels: {{- include "skep.labels" . | nindent 4 }}
    app.kubernetes.io/component: agent
spec:
  selector:
    matchLabels: {{- include "skep.selector" . | nindent 6 }}
      app.kubernetes.io/component: agent
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 1}
  minReadySeconds: 10
  template:
    metadata:
      labels: {{- include "skep.labels" . | nindent 8 }}
        app.kubernetes.io/component: agent
        {{- with .Values.agents.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/settings: {{ include (print .Template.BasePath "/agent_settings.yaml") . | sha256sum }}
        {{- with .Values.agents.annotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "skep.pullSecrets" . | nindent 6 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Networks, mounts and processes of containers are the machine's, not the pod's.
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 90
      {{- with .Values.agents.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.agents.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agents.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: daemon
          image: {{ include "skep.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [skep, daemon]
          args:
            - --config-file=/etc/skep/settings/daemon.json
            - --data-root={{ .Values.agents.dataRoot }}
            - --exec-root={{ .Values.agents.runRoot }}
            - --host=unix://{{ .Values.agents.runRoot }}/skep.sock
            # Out of the pod's own group, containers run on while the pod is replaced.
            - --monitor-cgroup=/skep/monitors
          {{- with .Values.agents.env }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext: {privileged: true}
          resources: {{- toYaml .Values.agents.resources | nindent 12 }}
          readinessProbe:
            exec:
              command:
                - /usr/lib/skep/bin/python3
                - /etc/skep/settings/join_swarm.py
                - --check
                - {{ .Values.agents.runRoot }}/skep.sock
            periodSeconds: 15
            timeoutSeconds: 10
          volumeMounts:
            - {name: data, mountPath: {{ .Values.agents.dataRoot }}, mountPropagation: Bidirectional}
            - {name: run, mountPath: {{ .Values.agents.runRoot }}, mountPropagation: Bidirectional}
            - {name: groups, mountPath: /sys/fs/cgroup}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            - {name: settings, mountPath: /etc/skep/settings, readOnly: true}
            {{- range $number, $path := .Values.agents.hostPaths }}
            - {name: host-{{ $number }}, mountPath: {{ $path | quote }}, mountPropagation: HostToContainer}
            {{- end }}
            {{- with .Values.agents.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        # Joins the machine to the cluster, now and after it has left.
        - name: join
          image: {{ include "skep.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/lib/skep/bin/python3, /etc/skep/settings/join_swarm.py]
          args:
            - --token-file=/etc/skep/join/worker-token
            - --address=$(HOST_IP)
            {{- range splitList "\n" (include "skep.managers" . | trim) }}
            - --manager={{ . }}
            {{- end }}
            - {{ .Values.agents.runRoot }}/skep.sock
          env:
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
          securityContext: {{- include "skep.confined" . | nindent 12 }}
          resources:
            requests: {cpu: 5m, memory: 24Mi}
            limits: {memory: 64Mi}
          volumeMounts:
            - {name: run, mountPath: {{ .Values.agents.runRoot }}, mountPropagation: HostToContainer}
            - {name: settings, mountPath: /etc/skep/settings, readOnly: true}
            - {name: join, mountPath: /etc/skep/join, readOnly: true}
      volumes:
        - name: data
          hostPath: {path: {{ .Values.agents.dataRoot }}, type: DirectoryOrCreate}
        - name: run
          hostPath: {path: {{ .Values.agents.runRoot }}, type: DirectoryOrCreate}
        - name: groups
          hostPath: {path: /sys/fs/cgroup}
        - name: modules
          hostPath: {path: /lib/modules}
        - name: settings
          configMap: {name: {{ $name }}-agents}
        - name: join
          secret: {secretName: {{ $name }}-agents, defaultMode: 0400}
        {{- range $number, $path := .Values.agents.hostPaths }}
        - name: host-{{ $number }}
          hostPath: {path: {{ $path | quote }}}
        {{- end }}
        {{- with .Values.agents.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
