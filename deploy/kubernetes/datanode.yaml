apiVersion: v1
kind: Service
metadata:
  name: datanode
spec:
  clusterIP: None
  # The daemons must resolve each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: datanode}
  ports:
    - {name: rpc, port: 9859}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: datanode
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: datanode}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: datanode
spec:
  replicas: 4
  serviceName: datanode
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: datanode}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: datanode}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9882", prometheus.io/path: /prom}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: datanode}
      containers:
        - name: datanode
          image: ozonide:0.6.0
          args: [ozone, datanode]
          envFrom:
            - configMapRef: {name: ozone}
          ports:
            - {name: rpc, containerPort: 9859}
            - {name: http, containerPort: 9882}
          # A StatefulSet waits only for the higher ordinals, so a rollout that interrupts another would stop two members.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - >-
                    last=$((${HOSTNAME##*-} - 1));
                    until ((last < 0 || SECONDS > 60)) ||
                    curl -fsZm 3 --fail-early --noproxy '*' "http://datanode-[0-$last].datanode:9882/health/ready" >/dev/null; do sleep 1; done
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            # DNS caches may return the pod's former address for so long.
            initialDelaySeconds: 30
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
