apiVersion: v1
kind: Service
metadata:
  name: scm
spec:
  clusterIP: None
  # The daemons must resolve each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: scm}
  ports:
    - {name: rpc, port: 9860}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: scm
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: scm}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: scm
spec:
  replicas: 3
  serviceName: scm
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: scm}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: scm}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9876", prometheus.io/path: /prom}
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
            matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: scm}
      containers:
        - name: scm
          image: ozonide:0.6.0
          args: [ozone, scm]
          envFrom:
            - configMapRef: {name: ozone}
          env:
            - name: OZONE-SITE.XML_ozone.scm.node.id
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
          ports:
            - {name: rpc, containerPort: 9860}
            - {name: http, containerPort: 9876}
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
                    curl -fsZm 3 --fail-early --noproxy '*' "http://scm-[0-$last].scm:9876/health/ready" >/dev/null; do sleep 1; done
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
            requests: {cpu: 100m, memory: 512Mi}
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
          requests: {storage: 20Gi}
