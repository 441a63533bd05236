apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "skep.name" . }}-managers
  labels: {{- include "skep.labels" . | nindent 4 }}
data:
  # Read when the cluster begins; `docker swarm update` changes it later.
  orders.json: |
    {{- $request := dict "AutoLockManagers" .Values.managers.autolock "DefaultAddrPool" .Values.managers.addressPools "SubnetSize" (int .Values.managers.subnetSize) }}
    {{ dict "Request" $request | toJson }}
  # Managers verify signed images in the registries that the agents pull from.
  registries.json: |
    {{ pick .Values.agents.config "insecure-registries" "registry-mirrors" | toJson }}
  share_tokens.py: |- {{- .Files.Get "files/share_tokens.py" | trim | nindent 4 }}
  cluster_api.py: |- {{- .Files.Get "files/cluster_api.py" | trim | nindent 4 }}
  check_cluster.py: |- {{- .Files.Get "files/check_cluster.py" | trim | nindent 4 }}
