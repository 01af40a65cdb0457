# `ozone admin status` explains each of these. Figures of SCM are the leader's.
groups:
  - name: ozonide
    rules:
      - alert: OzoneManagerWithoutLeader
        expr: absent(omha_metrics_ozone_manager_ha_leader_state == 1)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No Ozone Manager leads; requests wait"}
      - alert: ScmWithoutLeader
        expr: absent(scmha_metrics_scmha_leader_state == 1)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "No SCM leads; no block is allocated"}
      - alert: ScmInSafeMode
        expr: max(safe_mode_metrics_scm_in_safe_mode and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 15m
        labels: {severity: critical}
        annotations: {summary: "SCM is in safe mode; writes wait"}
      - alert: ContainersMissing
        expr: max(replication_manager_metrics_missing_containers and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} containers have no replica"}
      # Each datanode has a pipeline of one replica, which says nothing about writes to a cluster of three or more.
      - alert: NoOpenPipeline
        expr: max((scm_pipeline_metrics_num_open_pipelines == 0 or scm_pipeline_metrics_num_open_pipelines_by_replication{replication="RATIS/THREE"} == 0 and on(instance) scm_node_manager_all_nodes >= 3) and on(instance) scmha_metrics_scmha_leader_state == 1)
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No pipeline for replicated writes is open; they wait"}
      - alert: SeveralOzoneManagerLeaders
        expr: count(omha_metrics_ozone_manager_ha_leader_state == 1) > 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} Ozone Managers lead; check their Raft groups"}
      - alert: SeveralScmLeaders
        expr: count(scmha_metrics_scmha_leader_state == 1) > 1
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} SCMs lead; check their cluster ids"}
      - alert: MembersDiverged
        expr: divergence_metrics_differing_members + divergence_metrics_suspended > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The database of {{ $labels.job }} at {{ $labels.instance }} differs from that of another member"}
      - alert: DaemonDown
        expr: up{job=~"ozone-.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.job }} at {{ $labels.instance }} does not respond"}
      - alert: DatanodesDead
        expr: max(scm_node_manager_in_service_dead_nodes and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} datanodes are dead"}
      - alert: VolumesFailed
        expr: max(scm_node_manager_failed_volumes and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} volumes have failed"}
      - alert: ContainersUnderReplicated
        expr: max(replication_manager_metrics_under_replicated_containers and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} containers have been under-replicated for an hour"}
      - alert: ContainersUnhealthy
        expr: max(replication_manager_metrics_unhealthy_containers and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} containers have only corrupt replicas"}
      - alert: ContainersStuck
        expr: max(replication_manager_metrics_stuck_quasi_closed_containers and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $value }} containers are stuck in QUASI_CLOSED"}
      - alert: ContainersUnreadable
        expr: max(scm_availability_unreadable_containers and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "{{ $value }} containers have too few responding datanodes"}
      - alert: NoWritablePipeline
        expr: max(scm_availability_unwritable_replications and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "Writes fail because too few datanodes respond"}
      - alert: GatewayThrottles
        expr: rate(gateway_memory_throttled_requests[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} rejects requests for lack of memory"}
      - alert: EventsLost
        expr: increase(s3_gateway_events_lost[15m]) > 0
        for: 0m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has dropped event notifications"}
      - alert: BackupTooOld
        expr: max by (service) (scm_recovery_metrics_newest_backup_age_seconds and on(instance) scmha_metrics_scmha_leader_state == 1) > 2 * 86400
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "The newest backup of {{ $labels.service }} is {{ $value | humanizeDuration }} old"}
      - alert: ArchiveLagging
        expr: archive_metrics_lag_seconds > 120
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The archive of {{ $labels.instance }} lacks the changes of the last {{ $value | humanizeDuration }}"}
      - alert: CannotRestore
        expr: archive_metrics_cannot_restore > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} finds no state on the datanodes that can be restored; see `ozone admin status`"}
      - alert: ArchiveUnreadable
        expr: archive_metrics_unreadable_blocks > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} cannot read {{ $value }} blocks of its archive; see `ozone admin status`"}
      - alert: ArchiveSuspended
        expr: archive_metrics_suspended > 0
        for: 0m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} frees blocks that its archive still refers to"}
      - alert: DeletionsOnHold
        expr: max(scm_recovery_metrics_deletion_holds and on(instance) scmha_metrics_scmha_leader_state == 1) > 0
        for: 1d
        labels: {severity: warning}
        annotations: {summary: "No space is freed during a hold; see `ozone admin status`"}
      - alert: ClusterNearlyFull
        expr: max(scm_node_manager_total_remaining / scm_node_manager_total_capacity and on(instance) scmha_metrics_scmha_leader_state == 1) < 0.15
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $value | humanizePercentage }} of the capacity is free"}
      - alert: RaftFollowerBehind
        expr: max by (job, follower) (ratis_server_followerLag{job=~"ozone-om|ozone-scm"}) > 10000
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.follower }} is {{ $value }} log entries behind"}
      - alert: RaftLogSyncSlow
        expr: ratis_log_worker_syncTime{quantile="0.99"} > 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "Syncs of {{ $labels.disk }} at {{ $labels.instance }} take {{ $value | humanizeDuration }}"}
      - alert: FileDescriptorsRunningOut
        expr: process_open_fds{job=~"ozone-.*"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"}
