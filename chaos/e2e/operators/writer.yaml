apiVersion: batch/v1
kind: Job
metadata: {name: writer}
spec:
  completions: 4
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: count
          image: registry.k8s.io/pause:3.6
          command:
            - sh
            - -c
            - |
              for n in $(seq 50); do echo line $n; sleep 0.1; done
              printf '%40000s\n' | tr ' ' x
              echo done >&2
