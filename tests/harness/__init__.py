"""What more than one suite uses. Benchmarks use it too, so only `plugin` and the harness's own tests import pytest.

Start with `clusters`, which owns and checks the clusters of a test, and `plugin`, which offers it as a fixture. The kinds of cluster:

    Cluster ─┬─ Local ── LocalWithGateways   `ozone local run`
             ├─ Hdfs                         Apache HDFS
             └─ Separate                     a process for each daemon
                ├─ Services                  two OM services
                ├─ Ozonide                   in place of HDFS
                ├─ Secure ── SecureGateways  Kerberos
                └─ Machines                  disks that can lose power, and short timers in real time
                   ├─ Restorable             backups and restores
                   ├─ Upgrade                rolling upgrade and rollback under load
                   └─ Operated ── Deployed   HA, repaired by the manual; on hosts with default timings
"""
