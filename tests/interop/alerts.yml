# The alert rules against failures: `promtool test rules`, which test_monitoring.py runs.
rule_files: [../../deploy/monitoring/alerts.yml]
tests:
  - name: three of five datanodes are dead, and the others have pipelines of one replica
    interval: 1m
    input_series:
      - {series: 'scmha_metrics_scmha_leader_state{instance="scm1"}', values: 1x20}
      - {series: 'scm_node_manager_all_nodes{instance="scm1"}', values: 5x20}
      - {series: 'scm_pipeline_metrics_num_open_pipelines{instance="scm1"}', values: 7x9 2x10}
      - {series: 'scm_pipeline_metrics_num_open_pipelines_by_replication{instance="scm1",replication="RATIS/THREE"}', values: 2x9 0x10}
      - {series: 'scm_pipeline_metrics_num_open_pipelines_by_replication{instance="scm1",replication="RATIS/ONE"}', values: 5x9 2x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: NoOpenPipeline}
      - eval_time: 16m
        alertname: NoOpenPipeline
        exp_alerts: &no_pipeline
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "No pipeline for replicated writes is open; they wait"}

  - name: a cluster of one datanode, until it fails
    interval: 1m
    input_series:
      - {series: 'scmha_metrics_scmha_leader_state{instance="scm1"}', values: 1x20}
      - {series: 'scm_node_manager_all_nodes{instance="scm1"}', values: 1x20}
      - {series: 'scm_pipeline_metrics_num_open_pipelines{instance="scm1"}', values: 1x9 0x10}
      - {series: 'scm_pipeline_metrics_num_open_pipelines_by_replication{instance="scm1",replication="RATIS/THREE"}', values: 0x20}
    alert_rule_test:
      - {eval_time: 9m, alertname: NoOpenPipeline}
      - {eval_time: 16m, alertname: NoOpenPipeline, exp_alerts: *no_pipeline}

  - name: a second leader appears
    interval: 1m
    input_series:
      - {series: 'scmha_metrics_scmha_leader_state{instance="scm1"}', values: 1x20}
      - {series: 'scmha_metrics_scmha_leader_state{instance="scm2"}', values: 0x9 1x10}
      - {series: 'omha_metrics_ozone_manager_ha_leader_state{instance="om1"}', values: 1x20}
      - {series: 'omha_metrics_ozone_manager_ha_leader_state{instance="om2"}', values: 0x9 1x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: SeveralScmLeaders}
      - {eval_time: 9m, alertname: SeveralOzoneManagerLeaders}
      - eval_time: 13m
        alertname: SeveralScmLeaders
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "2 SCMs lead; check their cluster ids"}}]
      - eval_time: 13m
        alertname: SeveralOzoneManagerLeaders
        exp_alerts: [{exp_labels: {severity: critical}, exp_annotations: {summary: "2 Ozone Managers lead; check their Raft groups"}}]

  - name: a member diverges, and stays suspended when the other one stops
    interval: 1m
    input_series:
      - {series: 'divergence_metrics_differing_members{job="ozone-om",instance="om1"}', values: 0x4 1x4 0x10}
      - {series: 'divergence_metrics_suspended{job="ozone-om",instance="om1"}', values: 0x8 1x11}
    alert_rule_test:
      - {eval_time: 4m, alertname: MembersDiverged}
      - eval_time: 7m
        alertname: MembersDiverged
        exp_alerts: &diverged
          - exp_labels: {severity: critical, job: ozone-om, instance: om1}
            exp_annotations: {summary: "The database of ozone-om at om1 differs from that of another member"}
      - {eval_time: 16m, alertname: MembersDiverged, exp_alerts: *diverged}

  - name: one archive takes ten minutes to begin, and another never does
    interval: 1m
    input_series:
      - {series: 'archive_metrics_cannot_restore{instance="om1"}', values: 1x10 0x10}
      - {series: 'archive_metrics_cannot_restore{instance="om2"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 10m, alertname: CannotRestore}
      - eval_time: 17m
        alertname: CannotRestore
        exp_alerts:
          - exp_labels: {severity: warning, instance: om2}
            exp_annotations: {summary: "om2 finds no state on the datanodes that can be restored; see `ozone admin status`"}
