# Alerting rules for Prometheus, on the metrics of plumeria-metrics(7). Name this file under
# rule_files in prometheus.yml. The first rule expects a job whose name begins with "plumeria".
groups:
  - name: plumeria
    rules:
      - alert: PlumeriaDaemonDown
        expr: up{job=~"plumeria.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The daemon at {{ $labels.instance }} has ended, hangs, or cannot be reached.

      - alert: PlumeriaMountCutOff
        expr: plumeria_lease_state{state="live"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The mount at {{ $labels.instance }} has no live lease, so its calls wait or fail.

      - alert: PlumeriaStoreUnreachable
        expr: plumeria_outage{cause="store-unreachable"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The mount at {{ $labels.instance }} cannot reach Ceph or its server;
            check the network of that machine.

      - alert: PlumeriaStoreDown
        expr: plumeria_outage{cause="store-down"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The store of {{ $labels.instance }} is down for all mounts;
            see `ceph health detail`, or the server's disk.

      - alert: PlumeriaCoordinatorUnreachable
        expr: plumeria_outage{cause="coordinator-unreachable"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The mount at {{ $labels.instance }} cannot reach a working coordinator;
            `plumeria status` there has its address.

      - alert: PlumeriaCoordinatorWithoutStore
        expr: plumeria_store_silence_seconds > 5 and plumeria_coordinator == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            The coordinator at {{ $labels.instance }} cannot reach all of its store;
            check its network, and `ceph health detail`.

      - alert: PlumeriaStoreRolledBack
        expr: plumeria_store_rolled_back == 1
        labels:
          severity: critical
        annotations:
          summary: The store has gone back in time. Mount it again at {{ $labels.instance }}.

      - alert: PlumeriaDataLost
        expr: increase(plumeria_data_losses_total[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: The mount at {{ $labels.instance }} has lost unsynced changes; see its log.

      - alert: PlumeriaDaemonDied
        expr: increase(plumeria_daemon_deaths_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The daemon of the mount at {{ $labels.instance }} has died; see its log.

      - alert: PlumeriaIOErrors
        expr: increase(plumeria_errors_total{error="io"}[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: Calls of the mount at {{ $labels.instance }} have failed with EIO; see its log.

      - alert: PlumeriaStoreFull
        expr: increase(plumeria_errors_total{error="no_space"}[15m]) > 0
        labels:
          severity: critical
        annotations:
          summary: Calls of the mount at {{ $labels.instance }} have failed for lack of space.

      - alert: PlumeriaMountSilent
        expr: plumeria_leases{holder="mount", state="silent"} > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A mount is silent; `plumeria status` at {{ $labels.instance }} names it.

      - alert: PlumeriaRecoveryStuck
        expr: plumeria_leases{holder="mount", state=~"expired|recovering"} > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: A dead mount's locks are still held; see the log of {{ $labels.instance }}.

      - alert: PlumeriaStoreNearlyFull
        expr: plumeria_space_available_bytes / plumeria_space_size_bytes < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The store of {{ $labels.instance }} has less than a tenth of its space left.

      - alert: PlumeriaHostInodesNearlyUsed
        expr: plumeria_host_inodes_available < 0.1 * plumeria_host_inodes
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The store of {{ $labels.instance }} has less than a tenth of its host's inodes left.

      - alert: PlumeriaCertificateExpires
        expr: plumeria_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels:
          severity: warning
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} or its authority has less than 30 days left;
            see `plumeria cert renew`.

      # It suits snapshots that are made at least daily. A store without any raises no alarm.
      - alert: PlumeriaSnapshotsStopped
        expr: plumeria_last_snapshot_age_seconds > 26 * 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The store of {{ $labels.instance }} has had no new snapshot for over a day.

      - alert: PlumeriaVersionsDiffer
        expr: >-
          count by (instance) (count by (instance, version) (
            plumeria_cluster_mount_info or plumeria_cluster_lock_server_info)) > 1
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: The store of {{ $labels.instance }} has had mixed versions for a day.

      - alert: PlumeriaMountDied
        expr: increase(plumeria_recoveries_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: A mount has died or was evicted; the log of {{ $labels.instance }} names it.

      - alert: PlumeriaLockServerRebuilding
        expr: plumeria_server_rebuilding == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The lock server at {{ $labels.instance }} still waits for reports of mounts.

      # Waits for flock and fcntl locks are left out, because applications choose them.
      - alert: PlumeriaSlowOperations
        expr: >-
          histogram_quantile(0.99, sum without (operation) (
            rate(plumeria_operation_duration_seconds_bucket{operation!="lock"}[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: One call in a hundred takes over a second at {{ $labels.instance }}.

      - alert: PlumeriaScrubFoundDamage
        expr: sum without (kind) (plumeria_last_scrub_findings) > 0
        labels:
          severity: critical
        annotations:
          summary: The store of {{ $labels.instance }} is damaged; the scrub's output says where.

      # A store that was never scrubbed is left out.
      - alert: PlumeriaScrubOverdue
        expr: time() - (plumeria_last_scrub_timestamp_seconds != 0) > 35 * 86400
        labels:
          severity: warning
        annotations:
          summary: No scrub of the store of {{ $labels.instance }} has finished for five weeks.

      - alert: PlumeriaQuotaNearlyFull
        expr: >-
          plumeria_quota_used_bytes / plumeria_quota_limit_bytes > 0.9
          or plumeria_quota_used_inodes / plumeria_quota_limit_inodes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Quota {{ $labels.id }}{{ with $labels.path }} ({{ . }}){{ end }} in the store of
            {{ $labels.instance }} has less than a tenth left.
