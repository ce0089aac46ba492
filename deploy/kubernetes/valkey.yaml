---
# One server without replicas. What a failover can lose: docs/reference/guarantees-servers.md.
apiVersion: v1
kind: Service
metadata:
  name: valkey
spec:
  clusterIP: None
  selector: {app: valkey}
  ports:
    - {name: valkey, port: 6379}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: valkey
spec:
  serviceName: valkey
  replicas: 1
  selector:
    matchLabels: {app: valkey}
  template:
    metadata:
      labels: {app: valkey}
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 999  # valkey, in the image
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      automountServiceAccountToken: false
      containers:
        - name: valkey
          image: valkey/valkey:9.2-alpine
          # If the server does not start after a power failure, see ../README.md.
          args:
            [valkey-server, --appendonly, "yes", --appendfsync, always, --aof-load-truncated, "no",
             --save, "", --maxmemory, "256000000", --maxmemory-policy, noeviction]
          ports:
            - {name: valkey, containerPort: 6379}
          readinessProbe:
            exec: {command: [valkey-cli, ping]}
            periodSeconds: 2
          livenessProbe:
            tcpSocket: {port: valkey}
            periodSeconds: 10
          resources:
            requests: {cpu: 250m, memory: 128Mi}
            limits: {memory: 512Mi}  # about twice maxmemory
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
