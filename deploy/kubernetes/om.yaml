apiVersion: v1
kind: Service
metadata:
  name: om
spec:
  clusterIP: None
  # The daemons must resolve each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: om}
  ports:
    - {name: rpc, port: 9862}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: om
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: om}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: om
spec:
  replicas: 3
  serviceName: om
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: om}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: om}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9874", prometheus.io/path: /prom}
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
            matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: om}
      containers:
        - name: om
          image: ozonide:0.6.0
          args: [ozone, om]
          envFrom:
            - configMapRef: {name: ozone}
          env:
            - name: OZONE-SITE.XML_ozone.om.node.id
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: OZONIDE_ACCESS_KEY
              valueFrom:
                secretKeyRef: {name: ozone, key: OZONIDE_ACCESS_KEY, optional: true}
          ports:
            - {name: rpc, containerPort: 9862}
            - {name: http, containerPort: 9874}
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
                    curl -fsZm 3 --fail-early --noproxy '*' "http://om-[0-$last].om:9874/health/ready" >/dev/null; do sleep 1; done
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
          requests: {storage: 20Gi}
