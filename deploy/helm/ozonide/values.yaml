# `ha` has three SCMs, three Ozone Managers, datanodes, gateways and the console. `single` runs all in one pod, with one replica.
# It cannot be changed later.
size: ha

image:
  repository: ozonide
  # By default, the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# For an upgrade in steps: the daemons that come after `upTo` (none, scm, datanode, om, all) keep the tag `from`.
upgrade: {from: "", upTo: all}

admin:
  accessKey: admin
  # A Secret with the key `secretKey`. By default, one is generated.
  existingSecret: ""

security:
  enabled: true
  # Required without security: the network of the pods, such as 10.244.0.0/16. The NetworkPolicy narrows it.
  trustedNetworks: []
  # A Secret with the keys `cluster.keys` and `encryption.keys`. By default, one is generated.
  existingSecret: ""
  # The names of the master keys that a new Secret may lack, because no object needs them.
  retiredMasterKeys: []

networkPolicy:
  enabled: true
  # The peers that may reach S3, the console and NBD. Empty means all.
  clients: []
  # The peers that may reach every port, such as Hadoop clients and Prometheus.
  trusted: []

# Keys of ozone-site.xml, for all daemons. A change restarts them.
settings: {}

# Users, policies and buckets, as `ozone admin apply` takes them. Their `{env: NAME}` come from the Secret `applySecret`.
apply: {}
applySecret: ""

serviceAccounts:
  # Each is {namespace, name, read: [BUCKET...], write: [BUCKET...]}. Writers may also read.
  grants: []
  audience: ozonide
  # The public issuer of the tokens. By default, the gateways take the issuer and its keys from the API server when they start.
  issuer: ""

# Pods that wait in their container `prepare` at their next start, for a repair: such as [scm-0, om-0].
stopped: []

clusterDomain: cluster.local
# How long DNS may return the former address of a pod. A rollout waits so long after each.
dnsCacheSeconds: 30
# Leaves the user and group ids to OpenShift.
openshift: false
# These are merged into the defaults, which meet the Pod Security Standard "restricted". Change `fsGroup` together with `runAsUser`.
podSecurityContext: {}
securityContext: {}
# No node gets two SCMs, Ozone Managers or datanodes. `preferred` allows it, for a trial on fewer than three nodes.
antiAffinity: required

# Each of the following also takes nodeSelector, tolerations, affinity, priorityClassName, podAnnotations and podLabels.
single:
  storage: {size: 100Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
scm:
  storage: {size: 20Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
om:
  storage: {size: 20Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
datanode:
  # An upgrade to fewer first decommissions the others.
  replicas: 4
  # The label of a node whose value becomes the rack. Reading it needs a ClusterRole; "" does without both.
  rackLabel: topology.kubernetes.io/zone
  storage: {size: 100Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
s3:
  replicas: 2
  # A stopping gateway accepts connections for the first time, and then finishes its requests within the second.
  drain: {delaySeconds: 10, timeoutSeconds: 120}
  service: {type: ClusterIP, annotations: {}}
  # With a host, there is an Ingress.
  ingress: {host: "", className: "", annotations: {}, tlsSecret: ""}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
console:
  service: {type: ClusterIP, annotations: {}}
  ingress: {host: "", className: "", annotations: {}, tlsSecret: ""}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
# hdfs:// has no login but Kerberos, so it needs security.enabled=false. Its clients must be `trusted`.
hdfs:
  replicas: 0
  resources:
    requests: {cpu: 100m, memory: 1Gi}
nbd:
  enabled: false
  # A Secret with tls.crt, tls.key and the ca.crt of the clients.
  tlsSecret: ""
  service: {type: ClusterIP, annotations: {}}
  resources:
    requests: {cpu: 100m, memory: 1Gi}
backup:
  # With a schedule, such as "0 2 * * *", the metadata are copied to your claim, in a directory for each day of the week.
  schedule: ""
  claim: ""
  protect: 7d
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# HTTPS for S3 on port 9879, beside HTTP.
tls:
  # A Secret of the type kubernetes.io/tls.
  secret: ""
  # With an issuer, such as {name: ca, kind: ClusterIssuer}, cert-manager creates that Secret.
  issuerRef: {}
  dnsNames: []

serviceMonitor:
  enabled: false
  labels: {}
