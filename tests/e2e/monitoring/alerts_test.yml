# For `promtool test rules`: each alert fires for the instance "bad", and not for "good".
rule_files:
  - ../../../share/plumeria-alerts.yml
tests:
  - interval: 1m
    input_series:
      - series: 'up{job="plumeria", instance="bad"}'
        values: 1x15 0x5
      - series: 'up{job="plumeria", instance="good"}'
        values: 1x19 0
    alert_rule_test:
      - alertname: PlumeriaDaemonDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, job: plumeria}
            exp_annotations:
              summary: The daemon at bad has ended, hangs, or cannot be reached.

  - interval: 1m
    input_series:
      - series: 'plumeria_lease_state{state="live", instance="bad"}'
        values: 1x15 0x5
      - series: 'plumeria_lease_state{state="live", instance="good"}'
        values: 1x19 0
    alert_rule_test:
      - alertname: PlumeriaMountCutOff
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, state: live}
            exp_annotations:
              summary: The mount at bad has no live lease, so its calls wait or fail.

  - interval: 1m
    input_series:
      - series: 'plumeria_outage{cause="store-unreachable", instance="bad"}'
        values: 0x15 1x5
      - series: 'plumeria_outage{cause="store-unreachable", instance="good"}'
        values: 0x19 1
    alert_rule_test:
      - alertname: PlumeriaStoreUnreachable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, cause: store-unreachable}
            exp_annotations:
              summary: >-
                The mount at bad cannot reach Ceph or its server;
                check the network of that machine.

  - interval: 1m
    input_series:
      - series: 'plumeria_outage{cause="store-down", instance="bad"}'
        values: 0x15 1x5
      - series: 'plumeria_outage{cause="store-down", instance="good"}'
        values: 0x19 1
    alert_rule_test:
      - alertname: PlumeriaStoreDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, cause: store-down}
            exp_annotations:
              summary: >-
                The store of bad is down for all mounts;
                see `ceph health detail`, or the server's disk.

  - interval: 1m
    input_series:
      - series: 'plumeria_outage{cause="coordinator-unreachable", instance="bad"}'
        values: 0x15 1x5
      - series: 'plumeria_outage{cause="coordinator-unreachable", instance="good"}'
        values: 0x19 1
    alert_rule_test:
      - alertname: PlumeriaCoordinatorUnreachable
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, cause: coordinator-unreachable}
            exp_annotations:
              summary: >-
                The mount at bad cannot reach a working coordinator;
                `plumeria status` there has its address.

  - interval: 1m
    input_series:
      - series: 'plumeria_store_silence_seconds{instance="bad"}'
        values: 0x15 60+60x5
      - series: 'plumeria_coordinator{instance="bad"}'
        values: 1x21
      - series: 'plumeria_store_silence_seconds{instance="good"}'
        values: 1x21
      - series: 'plumeria_coordinator{instance="good"}'
        values: 1x21
    alert_rule_test:
      - alertname: PlumeriaCoordinatorWithoutStore
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations:
              summary: >-
                The coordinator at bad cannot reach all of its store;
                check its network, and `ceph health detail`.

  - interval: 1m
    input_series:
      - series: 'plumeria_store_rolled_back{instance="bad"}'
        values: 0x19 1
      - series: 'plumeria_store_rolled_back{instance="good"}'
        values: 0x20
    alert_rule_test:
      - alertname: PlumeriaStoreRolledBack
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations:
              summary: The store has gone back in time. Mount it again at bad.

  - interval: 1m
    input_series:
      - series: 'plumeria_data_losses_total{instance="bad"}'
        values: 0x18 1x1
      - series: 'plumeria_data_losses_total{instance="good"}'
        values: 0 1x19
    alert_rule_test:
      - alertname: PlumeriaDataLost
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations:
              summary: The mount at bad has lost unsynced changes; see its log.

  - interval: 1m
    input_series:
      - series: 'plumeria_daemon_deaths_total{instance="bad"}'
        values: 0x18 1x1
      - series: 'plumeria_daemon_deaths_total{instance="good"}'
        values: 0 1x19
    alert_rule_test:
      - alertname: PlumeriaDaemonDied
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: The daemon of the mount at bad has died; see its log.

  - interval: 1m
    input_series:
      - series: 'plumeria_errors_total{error="io", instance="bad"}'
        values: 0x18 1x1
      - series: 'plumeria_errors_total{error="io", instance="good"}'
        values: 3x10 0x9
    alert_rule_test:
      - alertname: PlumeriaIOErrors
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, error: io}
            exp_annotations:
              summary: Calls of the mount at bad have failed with EIO; see its log.

  - interval: 1m
    input_series:
      - series: 'plumeria_errors_total{error="no_space", instance="bad"}'
        values: 0x18 1x1
      - series: 'plumeria_errors_total{error="no_space", instance="good"}'
        values: 5x20
    alert_rule_test:
      - alertname: PlumeriaStoreFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, error: no_space}
            exp_annotations:
              summary: Calls of the mount at bad have failed for lack of space.

  - interval: 1m
    input_series:
      - series: 'plumeria_leases{holder="mount", state="silent", instance="bad"}'
        values: 0x15 1x5
      - series: 'plumeria_leases{holder="mount", state="silent", instance="good"}'
        values: 0x19 1
    alert_rule_test:
      - alertname: PlumeriaMountSilent
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning, holder: mount, state: silent}
            exp_annotations:
              summary: A mount is silent; `plumeria status` at bad names it.

  - interval: 1m
    input_series:
      - series: 'plumeria_leases{holder="mount", state="recovering", instance="bad"}'
        values: 0x15 1x5
      - series: 'plumeria_leases{holder="mount", state="recovering", instance="good"}'
        values: 0x19 1
    alert_rule_test:
      - alertname: PlumeriaRecoveryStuck
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical, holder: mount, state: recovering}
            exp_annotations:
              summary: A dead mount's locks are still held; see the log of bad.

  - interval: 1m
    input_series:
      - series: 'plumeria_space_available_bytes{instance="bad"}'
        values: 9x20
      - series: 'plumeria_space_available_bytes{instance="good"}'
        values: 11x20
      - series: 'plumeria_space_size_bytes{instance="bad"}'
        values: 100x20
      - series: 'plumeria_space_size_bytes{instance="good"}'
        values: 100x20
    alert_rule_test:
      - alertname: PlumeriaStoreNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: The store of bad has less than a tenth of its space left.

  - interval: 1m
    input_series:
      - series: 'plumeria_host_inodes_available{instance="bad"}'
        values: 9x20
      - series: 'plumeria_host_inodes_available{instance="good"}'
        values: 11x20
      - series: 'plumeria_host_inodes_available{instance="pool"}'
        values: 0x20
      - series: 'plumeria_host_inodes{instance="bad"}'
        values: 100x20
      - series: 'plumeria_host_inodes{instance="good"}'
        values: 100x20
      - series: 'plumeria_host_inodes{instance="pool"}'
        values: 0x20
    alert_rule_test:
      - alertname: PlumeriaHostInodesNearlyUsed
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: The store of bad has less than a tenth of its host's inodes left.

  - interval: 1m
    input_series:
      - series: 'plumeria_certificate_expiry_timestamp_seconds{instance="bad"}'
        values: 2500000x20
      - series: 'plumeria_certificate_expiry_timestamp_seconds{instance="good"}'
        values: 2700000x20
    alert_rule_test:
      - alertname: PlumeriaCertificateExpires
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: >-
                The certificate of bad or its authority has less than 30 days left;
                see `plumeria cert renew`.

  - interval: 1m
    input_series:
      - series: 'plumeria_last_snapshot_age_seconds{instance="bad"}'
        values: 94000+60x20
      - series: 'plumeria_last_snapshot_age_seconds{instance="good"}'
        values: 86000+60x20
    alert_rule_test:
      - alertname: PlumeriaSnapshotsStopped
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: The store of bad has had no new snapshot for over a day.

  - interval: 1m
    input_series:
      - series: 'plumeria_cluster_mount_info{instance="bad", mount="a", version="1.0.1"}'
        values: 1x1500
      - series: 'plumeria_cluster_lock_server_info{instance="bad", server="b", version="1.0.0"}'
        values: 1x1500
      - series: 'plumeria_cluster_mount_info{instance="good", mount="a", version="1.0.0"}'
        values: 1x1500
      - series: 'plumeria_cluster_lock_server_info{instance="good", server="b", version="1.0.0"}'
        values: 1x1500
    alert_rule_test:
      - alertname: PlumeriaVersionsDiffer
        eval_time: 25h
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: The store of bad has had mixed versions for a day.

  - interval: 1m
    input_series:
      - series: 'plumeria_recoveries_total{instance="bad"}'
        values: 0x18 1x1
      - series: 'plumeria_recoveries_total{instance="good"}'
        values: 0 1x19
    alert_rule_test:
      - alertname: PlumeriaMountDied
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: A mount has died or was evicted; the log of bad names it.

  - interval: 1m
    input_series:
      - series: 'plumeria_server_rebuilding{instance="bad"}'
        values: 0x15 1x5
      - series: 'plumeria_server_rebuilding{instance="good"}'
        values: 0x19 1
    alert_rule_test:
      - alertname: PlumeriaLockServerRebuilding
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: The lock server at bad still waits for reports of mounts.

  - interval: 1m
    input_series:
      - series: >-
          plumeria_operation_duration_seconds_bucket{operation="fsync", le="1.048576",
          instance="bad"}
        values: 0+9x20
      - series: >-
          plumeria_operation_duration_seconds_bucket{operation="fsync", le="+Inf",
          instance="bad"}
        values: 0+10x20
      - series: >-
          plumeria_operation_duration_seconds_bucket{operation="lock", le="1.048576",
          instance="good"}
        values: 0+9x20
      - series: >-
          plumeria_operation_duration_seconds_bucket{operation="lock", le="+Inf",
          instance="good"}
        values: 0+10x20
    alert_rule_test:
      - alertname: PlumeriaSlowOperations
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: One call in a hundred takes over a second at bad.

  - interval: 1m
    input_series:
      - series: 'plumeria_last_scrub_findings{kind="unreadable", instance="bad"}'
        values: 0x15 3x5
      - series: 'plumeria_last_scrub_findings{kind="unreadable", instance="good"}'
        values: 3x15 0x5
    alert_rule_test:
      - alertname: PlumeriaScrubFoundDamage
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations:
              summary: The store of bad is damaged; the scrub's output says where.

  # The clock of a test begins at 0, so five weeks before it are negative.
  - interval: 1m
    input_series:
      - series: 'plumeria_last_scrub_timestamp_seconds{instance="bad"}'
        values: -3024000x20
      - series: 'plumeria_last_scrub_timestamp_seconds{instance="good"}'
        values: -3000000x20
    alert_rule_test:
      - alertname: PlumeriaScrubOverdue
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, severity: warning}
            exp_annotations:
              summary: No scrub of the store of bad has finished for five weeks.

  - interval: 1m
    input_series:
      - series: 'plumeria_quota_used_bytes{id="1", instance="bad"}'
        values: 91x20
      - series: 'plumeria_quota_limit_bytes{id="1", instance="bad"}'
        values: 100x20
      - series: 'plumeria_quota_used_inodes{id="2", path="/inodes", instance="bad"}'
        values: 91x20
      - series: 'plumeria_quota_limit_inodes{id="2", path="/inodes", instance="bad"}'
        values: 100x20
      - series: 'plumeria_quota_used_bytes{id="1", instance="good"}'
        values: 89x20
      - series: 'plumeria_quota_limit_bytes{id="1", instance="good"}'
        values: 100x20
    alert_rule_test:
      - alertname: PlumeriaQuotaNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {instance: bad, id: "1", severity: warning}
            exp_annotations:
              summary: Quota 1 in the store of bad has less than a tenth left.
          - exp_labels: {instance: bad, id: "2", path: /inodes, severity: warning}
            exp_annotations:
              summary: Quota 2 (/inodes) in the store of bad has less than a tenth left.
