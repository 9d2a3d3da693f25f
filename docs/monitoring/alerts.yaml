# Keelstone-specific alerts. Every master reports on all masters, so the rules use `max` to remove duplicates.
groups:
  - name: keelstone
    rules:
      - alert: KeelstoneQuorumLost
        expr: max by (cluster) (keelstone_cluster_spare_failures) < 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: The control plane has lost its quorum and accepts no writes.
          description: Run `keelstone status` to see which masters to restart.
      - alert: KeelstoneNoFailureToSpare
        expr: max by (cluster) (keelstone_cluster_spare_failures) == 0 and on (cluster) keelstone_master_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A master is down, and one more failure will stop all writes.
          description: Run `keelstone status` to see which master is down, and how to restart or replace it.
      - alert: KeelstoneStateDiffers
        expr: increase(keelstone_store_state_damaged_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The data on {{ $labels.instance }} was corrupt or differed from the other masters within the last hour.
          description: The master recovers automatically from another master. Check its disk and memory.
      - alert: KeelstoneBackupBehind
        expr: max by (cluster, master, reason) (keelstone_cluster_problem{reason=~"BackupFailing|UploadFailing"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The backup on {{ $labels.master }}, or its upload to S3, is failing or out of date.
          description: Run `keelstone status` to see the error.
      - alert: KeelstoneCertificateEnding
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="CertificateEnding"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A certificate on {{ $labels.master }} expires soon and has not been renewed.
          description: Run `keelstone status` to see which certificate.
      - alert: KeelstoneSlowDisk
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="SlowDisk"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Disk fsync latency on {{ $labels.master }} is high.
          description: "Writes and failovers take longer. Run `keelstone status`, and `iostat -x 1` on the master."
      - alert: KeelstoneSlowLink
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="SlowLink"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Network latency between {{ $labels.master }} and other masters is high.
          description: "Writes and failovers take longer. Run `keelstone status` to see the round-trip times."
      - alert: KeelstoneFollowerLagging
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="MasterBehind"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Replication to {{ $labels.master }} lags behind the leader.
          description: "If another master fails, writes wait until this one catches up. Check its disk and network."
      - alert: KeelstoneProblem
        expr: max by (cluster, master, reason) (keelstone_cluster_problem{reason!~"QuorumLost|BackupFailing|UploadFailing|CertificateEnding|SlowDisk|SlowLink|MasterBehind"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.reason }} {{ $labels.master }}"
          description: Run `keelstone status` for details and a suggested fix.
