# Alert rules for Skep. docs/reference/prometheus.md has the scrape configuration, and explains each alert.
# Each cluster is one job, whose name starts with "skep".
groups:
  - name: skep
    rules:
      # Every manager reports the cluster's state. Rules read it from the manager with the newest
      # copy: series do not double, a manager that is cut off is ignored, and an election is no gap.
      - record: instance:skep_raft_applied_index:top1
        expr: topk by (job) (1, skep_raft_applied_index{job=~"skep.*"})
      # Only the leader knows this number, so the window bridges an election.
      - record: job:skep_raft_reachable_voters:max2m
        expr: max by (job) (max_over_time(skep_raft_reachable_voters{job=~"skep.*"}[2m]))

      - alert: SkepNoLeader
        expr: |
          count by (job) (up{job=~"skep.*"}) unless on (job) skep_raft_is_leader{job=~"skep.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader that Prometheus can reach.
          description: Tasks keep running, but nothing can change. Run `skep cluster status`, and start or unlock the missing managers.

      - alert: SkepQuorumAtRisk
        expr: |
          job:skep_raft_reachable_voters:max2m{job=~"skep.*"}
          < max by (job) (skep_raft_voters{job=~"skep.*"} and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"})
          <= floor(max by (job) (skep_raft_voters{job=~"skep.*"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) / 2) + 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: A manager is unreachable, and one more failure loses the quorum.
          description: Run `skep cluster status`. Restart no other manager until the missing one is back or replaced.

      - alert: SkepManagerUnreachable
        expr: |
          job:skep_raft_reachable_voters:max2m{job=~"skep.*"}
          < max by (job) (skep_raft_voters{job=~"skep.*"} and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"})
          > floor(max by (job) (skep_raft_voters{job=~"skep.*"} and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) / 2) + 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: A manager is unreachable.
          description: Run `skep cluster status`, and start or replace the manager.

      - alert: SkepNodeDown
        expr: |
          max by (job, node, node_id) (skep_node_down{job=~"skep.*", availability!="drain"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} is down.
          description: Run `skep doctor` on it. Drain or remove a node that is meant to be off.

      - alert: SkepScrapeFailing
        expr: |
          max by (job, instance) (up{job=~"skep.*"}) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: Check the daemon, its `metrics-addr` and the firewall.

      - alert: SkepTasksStuck
        expr: |
          time() - max by (job, service) (skep_service_tasks_waiting_since_timestamp_seconds{job=~"skep.*"} > 0
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) > 600
        labels: {severity: warning}
        annotations:
          summary: A task of {{ $labels.service }} has not started for ten minutes.
          description: Run `docker service ps --no-trunc {{ $labels.service }}`.

      - alert: SkepTasksMissing
        expr: |
          max by (job, service) (skep_service_tasks_missing{job=~"skep.*"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Service {{ $labels.service }} runs fewer tasks than it should.
          description: Run `skep status`, which names the cause.

      - alert: SkepTasksRestarting
        expr: |
          max by (job, service) (delta(skep_service_restarts{job=~"skep.*"}[10m])) > 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Tasks of {{ $labels.service }} keep restarting.
          description: Run `docker service logs --tail 20 {{ $labels.service }}`.

      # Only the leader counts requests. The sum over managers bridges a change of the leader.
      - alert: SkepRequestsFailing
        expr: |
          (sum by (job, service) (rate(skep_service_request_errors_total{job=~"skep.*"}[5m])) > 0.1)
          / sum by (job, service) (rate(skep_service_requests_total{job=~"skep.*"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the requests to {{ $labels.service }} fail.
          description: Run `skep top traffic {{ $labels.service }}` and `skep status`.

      - alert: SkepRolloutAborted
        expr: |
          time() - max by (job, service) (skep_rollout_end_timestamp_seconds{job=~"skep.*", outcome="aborted"}) < 3600
          and max by (job, service) (skep_rollout_state{job=~"skep.*", state="aborted"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) == 1
        labels: {severity: warning}
        annotations:
          summary: The rollout of {{ $labels.service }} was aborted.
          description: Run `skep rollout status {{ $labels.service }}` for the reason.

      - alert: SkepRolloutHalted
        expr: |
          max by (job, service) (skep_rollout_halted{job=~"skep.*"} and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A failure or missing data has paused the rollout of {{ $labels.service }}.
          description: Run `skep rollout status {{ $labels.service }}`, then resume or abort.

      - alert: SkepNodeCertificateExpiring
        expr: |
          max by (job, node) (skep_oldest_node_certificate_used_ratio{job=~"skep.*"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) > 0.9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.node }} has not renewed its certificate.
          description: Run `skep doctor` on it, and check the external CA if there is one.

      - alert: SkepRootCertificateExpiring
        expr: |
          max by (job) (skep_root_certificate_end_timestamp_seconds{job=~"skep.*"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) - time() < 90 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The root CA expires within 90 days.
          description: Run `docker swarm ca --rotate`.

      - alert: SkepGatewayCertificateExpiring
        expr: |
          max by (job, host) (
            skep_gateway_certificate_end_timestamp_seconds{job=~"skep.*"} - time()
            < clamp_max((skep_gateway_certificate_end_timestamp_seconds{job=~"skep.*"}
              - skep_gateway_certificate_start_timestamp_seconds{job=~"skep.*"}) / 4, 14 * 86400)
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.host }} expires soon, or has expired.
          description: Run `skep gateway status`.

      - alert: SkepSecretExpiring
        expr: |
          max by (job, kind, name) (skep_secret_expiring{job=~"skep.*"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} {{ $labels.name }} expires soon, or has expired.
          description: Rotate it. `skep status` shows the date.

      - alert: SkepBackupProblem
        expr: |
          max by (job, kind, name) (skep_backup_problem{job=~"skep.*", level="error"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: A backup, check, move or restore of the {{ $labels.kind }} {{ $labels.name }} is late, failing or stuck.
          description: Run `skep status`, which names the cause and the next command.

      - alert: SkepBackupWarning
        expr: |
          max by (job, kind, name) (skep_backup_problem{job=~"skep.*", level="warning"}
            and on (job, instance) instance:skep_raft_applied_index:top1{job=~"skep.*"})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The last backup or prune of the {{ $labels.kind }} {{ $labels.name }} is empty or has failed.
          description: Run `skep status`, which names the cause and the next command.

      - alert: SkepDiskLow
        expr: |
          min by (job, instance) (
            skep_disk_free_bytes{job=~"skep.*"} / skep_disk_size_bytes{job=~"skep.*"}
            or skep_raft_disk_free_bytes{job=~"skep.*"} / skep_raft_disk_size_bytes{job=~"skep.*"}
          ) < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} has less than 10 % free.
          description: Run `docker system df` there, and prune or enlarge the disk.

      - alert: SkepDiskFull
        expr: |
          min by (job, instance) (
            skep_disk_free_bytes{job=~"skep.*"} / skep_disk_size_bytes{job=~"skep.*"}
            or skep_raft_disk_free_bytes{job=~"skep.*"} / skep_raft_disk_size_bytes{job=~"skep.*"}
          ) < 0.03
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} has less than 3 % free.
          description: Free space now. A node with a full disk takes no tasks, and a manager cannot write its log.
