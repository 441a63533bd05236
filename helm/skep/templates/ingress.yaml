{{- /* Services of Kubernetes lead to these pods, which forward to their machine's published ports.
A Service cannot lead to the machine itself: its kernel translates a connection only once, so the
routing mesh would miss what kube-proxy has translated there. */ -}}
{{- if and .Values.agents.enabled .Values.published }}
{{- $name := include "skep.name" . }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}-ingress
  labels: {{- include "skep.labels" . | nindent 4 }}
    app.kubernetes.io/component: ingress
spec:
  selector:
    matchLabels: {{- include "skep.selector" . | nindent 6 }}
      app.kubernetes.io/component: ingress
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {{- include "skep.labels" . | nindent 8 }}
        app.kubernetes.io/component: ingress
    spec:
      {{- include "skep.pullSecrets" . | nindent 6 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with .Values.agents.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.agents.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      initContainers:
        - name: rules
          image: {{ include "skep.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -ec
            - |- {{- .Files.Get "files/forward_ports.sh" | trim | nindent 14 }}
            - forward_ports.sh
          args:
            - $(HOST_IP)
            - {{ .Values.agents.runRoot }}/skep.sock
            {{- range .Values.published }}
            - {{ .protocol | default "TCP" | lower }}/{{ .published | default .port }}
            {{- end }}
          env:
            - name: HOST_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
          securityContext: {privileged: true}
          volumeMounts:
            - {name: run, mountPath: {{ .Values.agents.runRoot }}, mountPropagation: HostToContainer}
            - {name: settings, mountPath: /etc/skep/settings, readOnly: true}
      containers:
        # The kernel forwards; this process only keeps the pod.
        - name: idle
          image: {{ include "skep.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [tini, --, sleep, infinity]
          lifecycle:
            # Open connections end with the pod.
            preStop: {exec: {command: [sleep, "20"]}}
          securityContext: {{- include "skep.confined" . | nindent 12 }}
            runAsUser: 2377
          resources:
            requests: {cpu: 1m, memory: 8Mi}
            limits: {memory: 32Mi}
      volumes:
        - name: run
          hostPath: {path: {{ .Values.agents.runRoot }}, type: DirectoryOrCreate}
        - name: settings
          configMap: {name: {{ $name }}-agents}
{{- end }}
