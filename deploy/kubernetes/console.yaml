apiVersion: v1
kind: Service
metadata:
  name: console
spec:
  selector: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: console}
  ports:
    - {name: http, port: 9888}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: console
spec:
  # Logins are kept in its memory.
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: console}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ozonide, app.kubernetes.io/component: console}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: console
          image: ozonide:0.6.0
          args: [ozone, recon]
          envFrom:
            - configMapRef: {name: ozone}
          env:
            - {name: OZONE-SITE.XML_ozone.s3g.http-address, value: "s3g:9878"}
            # Where users reach S3, here through `kubectl port-forward`.
            - {name: OZONE-SITE.XML_ozonide.recon.s3.public.url, value: "http://127.0.0.1:9878"}
            - name: OZONIDE_ACCESS_KEY
              valueFrom:
                secretKeyRef: {name: ozone, key: OZONIDE_ACCESS_KEY, optional: true}
          ports:
            - {name: http, containerPort: 9888}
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
            timeoutSeconds: 5
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - {name: data, emptyDir: {}}
