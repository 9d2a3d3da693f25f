# Alerts for what only Keelstone has. Every master reports on all masters, so each rule takes one value of several.
groups:
  - name: keelstone
    rules:
      - alert: KeelstoneQuorumLost
        expr: max by (cluster) (keelstone_cluster_spare_failures) < 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: No master reaches a quorum, so nothing can be changed.
          description: "`keelstone status` names the masters to bring back."
      - alert: KeelstoneNoFailureToSpare
        expr: max by (cluster) (keelstone_cluster_spare_failures) == 0 and on (cluster) keelstone_master_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A master is down, and one more failure stops the cluster.
          description: "`keelstone status` names the master, and how to start or replace it."
      - alert: KeelstoneStateDiffers
        expr: increase(keelstone_store_state_damaged_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: The state of {{ $labels.instance }} was damaged or differed from the others'.
          description: It takes another master's state by itself. Check its disk and memory.
      - alert: KeelstoneBackupBehind
        expr: max by (cluster, master, reason) (keelstone_cluster_problem{reason=~"BackupFailing|UploadFailing"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The backup of {{ $labels.master }}, or its copy in the bucket, fails or is too old.
          description: "`keelstone status` shows the error."
      - alert: KeelstoneCertificateEnding
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="CertificateEnding"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A certificate of {{ $labels.master }} ends soon and has not been renewed.
          description: "`keelstone status` names the file."
      - alert: KeelstoneSlowDisk
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="SlowDisk"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.master }} takes long for each fsync.
          description: "Writes and fail-overs take longer. `keelstone status` shows the time, and `iostat -x 1` on the master its load."
      - alert: KeelstoneSlowLink
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="SlowLink"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Round trips between {{ $labels.master }} and other masters take long.
          description: "Writes and fail-overs take longer. `keelstone status` shows the links and their times."
      - alert: KeelstoneFollowerLagging
        expr: max by (cluster, master) (keelstone_cluster_problem{reason="MasterBehind"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The store of {{ $labels.master }} does not keep up with the leader.
          description: "If another master fails, writes wait until it has caught up. Check its disk and its bandwidth."
      - alert: KeelstoneProblem
        expr: max by (cluster, master, reason) (keelstone_cluster_problem{reason!~"QuorumLost|BackupFailing|UploadFailing|CertificateEnding|SlowDisk|SlowLink|MasterBehind"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.reason }} {{ $labels.master }}"
          description: "`keelstone status` says what to do."
