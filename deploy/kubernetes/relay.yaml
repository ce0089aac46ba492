---
# Moves orders from the change stream to PostgreSQL. One relay is enough: Kubernetes restarts it if it dies.
# To monitor it, run: redislock health --json --prefix redislock:flash-sale:lamp
apiVersion: apps/v1
kind: Deployment
metadata:
  name: relay
spec:
  replicas: 1
  selector:
    matchLabels: {app: relay}
  template:
    metadata:
      labels: {app: relay}
    spec:
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      automountServiceAccountToken: false
      containers:
        - name: relay
          image: redislock
          args:
            [redislock, relay, --prefix, "redislock:flash-sale:lamp",
             --database, "postgresql://redislock@postgres:5432/redislock"]
          env:
            - {name: REDIS_CONN, value: "redis://valkey:6379/0"}
            - name: PGPASSWORD
              valueFrom:
                secretKeyRef: {name: postgres, key: password}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
