# A campaign in ten parts, one a pod: Kubernetes numbers the pods of an Indexed Job from 0, --shard counts from 1.
# A pod that is lost runs again under its number; a part is the same wherever and however often it runs.
#   kubectl apply -f indexed-job.yaml && kubectl wait --for=condition=complete job/holdfast --timeout=1h
#   kubectl cp from the volume, then: harness merge results
apiVersion: batch/v1
kind: Job
metadata:
  name: holdfast
spec:
  completionMode: Indexed
  completions: 10
  parallelism: 10
  # Exit code 1 is a finding and 2 a doubt: a result in either case, and no reason to run again.
  podFailurePolicy:
    rules:
      - action: FailIndex
        onExitCodes: { containerName: harness, operator: In, values: [64, 69, 70] }
      - action: Ignore
        onPodConditions: [{ type: DisruptionTarget }]
  backoffLimitPerIndex: 2
  maxFailedIndexes: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: { runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000 }
      containers:
        - name: harness
          # Build it from docker/Dockerfile. Load it into the nodes, or push it and name your registry here.
          image: holdfast:latest
          imagePullPolicy: IfNotPresent
          # -g: SIGTERM reaches the harness too, and the shell waits until it has ended in good order.
          command: ["tini", "-g", "--", "sh", "-c"]
          args:
            - >-
              trap : TERM INT; harness converge --crdt document --schedules 10000000 --seed 7
              --shard $((JOB_COMPLETION_INDEX + 1))/10 --out /results/part-$JOB_COMPLETION_INDEX;
              code=$?; [ $code -le 2 ] && exit 0 || exit $code
          resources:
            requests: { cpu: "2", memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: results, mountPath: /results }
      volumes:
        - name: results
          persistentVolumeClaim: { claimName: holdfast-results }
