# Agents that wait for campaigns, as many as there is room for. They give their part back on SIGTERM; one that is lost
# without a word loses it after --lease, and another takes it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: holdfast-agents
spec:
  replicas: 8
  selector:
    matchLabels: { app: holdfast-agent }
  template:
    metadata:
      labels: { app: holdfast-agent }
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: { runAsNonRoot: true, runAsUser: 1000 }
      containers:
        - name: agent
          # Build it from docker/Dockerfile. Load it into the nodes, or push it and name your registry here.
          image: holdfast:latest
          imagePullPolicy: IfNotPresent
          args: ["agent", "--threads", "2"]
          env:
            - name: HARNESS_REDIS
              valueFrom:
                secretKeyRef: { name: holdfast-queue, key: url }
          resources:
            requests: { cpu: "2", memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
