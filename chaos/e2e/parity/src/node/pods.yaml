# The pods that programs create, and what may happen to them. ../generate/template.rs explains `any`, `all` and `!`, and
# program.rs the steps.

objects:
  - [serviceaccounts, {metadata: {name: default}}]
  - [configmaps, {metadata: {name: settings}, data: {a: one, b: "two\n", empty: ""}}]
  - [secrets, {metadata: {name: secret}, stringData: {c: three, d: four}}]

parts:
  - &pick {any: [0, 1, 2]}
  - &mode {any: [0o400, 0o440, 0o755]}
  # Both images of `keelstone up` have busybox.
  - &image keelstone.local/busybox:1
  - &other-image keelstone.local/pause:1

  # Its arguments are the container's name and port. The probes succeed as long as the file exists.
  - &script >-
    trap 'exit 0' USR1; trap 'echo failed >/dev/termination-log; exit 1' USR2; trap 'exit 143' TERM;
    touch /dev/shm/$0; httpd -p $1 -h /dev/shm; sleep 1000000 & wait

  # The requests of all concurrent programs must fit on two CPUs.
  - &resources
    any:
      - {requests!: {cpu: 10m, memory: 16Mi}}
      - {requests!: {cpu!: 10m, memory: 16Mi}, limits!: {cpu: 100m, memory: 64Mi, ephemeral-storage: 10Mi}}
      - {limits!: {cpu!: 50m, memory!: 48Mi}}
      - {limits!: {memory!: 32Mi}}

  - &container
    image!: *image
    imagePullPolicy!: Never
    command!: {all: [/bin/busybox, sh, -c, *script]}
    resources: *resources
    securityContext:
      runAsUser: 2000
      readOnlyRootFilesystem: true
      allowPrivilegeEscalation: false
      capabilities: {drop!: [ALL, NET_RAW]}
    envFrom: [{configMapRef!: {name!: settings}, prefix: P_}, {secretRef!: {name!: absent, optional!: true}}]
    env:
      - {name!: TEXT, value!: "$(P_a) $$(a) $(UNKNOWN)"}
      - {name!: SECRET, valueFrom!: {secretKeyRef!: {name!: secret, key!: c}}}
      - {name!: FIELD, valueFrom!: {fieldRef!: {fieldPath!: {any: [status.podIP, status.hostIPs, spec.nodeName]}}}}
      - {name!: CPU, valueFrom!: {resourceFieldRef!: {resource!: {any: [limits.cpu, requests.cpu]}, divisor: 1m}}}
      - {name!: MEMORY, valueFrom!: {resourceFieldRef!: {resource!: {any: [limits.memory, requests.memory]}}}}
    volumeMounts!:
      - {name!: empty, mountPath!: /v/empty, readOnly: true}
      - {name!: empty, mountPath!: /v/empty-part, subPath!: a/b}
      - {name!: memory, mountPath!: /v/empty-memory}
      - {name!: settings, mountPath!: /v/settings}
      - {name!: secret, mountPath!: /v/secret}
      - {name!: secret, mountPath!: /v/secret-key, subPath!: c}
      - {name!: downward, mountPath!: /v/downward}
      - {name!: projected, mountPath!: /v/projected}
      - {name!: host, mountPath!: /v/host, readOnly: true}
      - {name!: optional, mountPath!: /v/optional}

  - &hooks
    lifecycle: {any: [{postStart!: &hook {exec!: {command!: {all: [/bin/busybox, "true"]}}}}, {preStop!: *hook}]}
  - &probe {periodSeconds!: 1, timeoutSeconds!: 5, failureThreshold!: 2}

spec:
  automountServiceAccountToken!: false
  terminationGracePeriodSeconds!: 5
  restartPolicy!: {any: [Always, OnFailure, Never]}
  hostname: host
  subdomain: sub
  hostAliases: [{ip!: 192.0.2.1, hostnames!: [one, two]}]
  dnsConfig: {searches: [example.test], options: [{name!: ndots, value!: "2"}, {name!: edns0}]}
  # With containerd 1.6, a kubelet cannot create a sandbox that has a group but no user.
  securityContext:
    any:
      - &groups {fsGroup: 4000, supplementalGroups: [5000]}
      - {<<: *groups, runAsUser!: 1000, runAsGroup: 3000}
  resources:
    any:
      - {limits!: {cpu: 250m, memory!: 256Mi}}
      - {requests!: {cpu!: 200m, memory: 200Mi}}
      - {requests!: {cpu!: 200m, memory!: 256Mi}, limits!: {cpu!: 200m, memory!: 256Mi}}
  initContainers:
    - {<<: *container, name!: quick, command!: {all: [/bin/busybox, "true"]}}
    - {<<: *container, name!: init, args!: {all: [init, "8000"]}}
    - <<: [*container, *hooks]
      name!: sidecar
      args!: {all: [sidecar, "8001"]}
      restartPolicy!: Always
      restartPolicyRules: [{action!: RestartAllContainers, exitCodes!: &codes {operator!: {any: [In, NotIn]}, values!: [1]}}]
      startupProbe: {<<: *probe, httpGet!: &sidecar {path!: /sidecar, port!: 8001}, failureThreshold!: 30}
      readinessProbe: {<<: *probe, httpGet!: *sidecar}
      livenessProbe: {<<: *probe, httpGet!: *sidecar, initialDelaySeconds!: 2}
  containers!:
    - <<: [*container, *hooks]
      name!: a
      args!: {all: [a, "8002"]}
      startupProbe: {<<: *probe, tcpSocket!: {port!: 8002}, failureThreshold!: 30}
      readinessProbe: {<<: *probe, httpGet!: &a {path!: /a, port!: 8002}}
      livenessProbe: {<<: *probe, httpGet!: *a, initialDelaySeconds!: 2}
    - any:
        - {<<: *container, name!: b, args!: &b {all: [b, "8003"]}, restartPolicy: {any: [Always, OnFailure, Never]}}
        - <<: *container
          name!: b
          args!: *b
          restartPolicy!: {any: [Never, Never, OnFailure]}
          livenessProbe: {<<: *probe, httpGet!: {path!: /b, port!: 8003}, initialDelaySeconds!: 2}
          restartPolicyRules!:
            - action!: {any: [Restart, RestartAllContainers]}
              exitCodes!: *codes
  volumes!:
    - {name!: empty, emptyDir!: {sizeLimit: 8Mi}}
    - {name!: memory, emptyDir!: {medium!: Memory, sizeLimit: {any: [8Mi, 1Gi]}}}
    - name!: settings
      configMap!:
        name!: settings
        defaultMode: *mode
        items: [{key!: a, path!: {any: [x, ./x, deep/er/x]}, mode: *mode}, {key!: b, path!: "y"}]
    - {name!: secret, secret!: {secretName!: secret, defaultMode: *mode}}
    - name!: downward
      downwardAPI!:
        defaultMode: *mode
        items!:
          - {path!: labels, fieldRef!: {fieldPath!: metadata.labels}}
          - {path!: uid, fieldRef!: {fieldPath!: metadata.uid}, mode: *mode}
    - name!: projected
      projected!:
        defaultMode: *mode
        sources!:
          - {configMap!: {name!: settings}}
          - {secret!: {name!: secret, items: [{key!: c, path!: in/c}]}}
          - {serviceAccountToken!: {path!: token}}
    - name!: host
      hostPath!: {path!: "/var/lib/@namespace@", type!: {any: [DirectoryOrCreate, DirectoryOrCreate, FileOrCreate, Directory]}}
    - any:
        - {name!: optional, configMap!: {name!: absent, optional!: {any: [true, true, false]}}}
        - {name!: optional, secret!: {secretName!: secret, optional!: true, items!: [{key!: absent, path!: x}]}}

step:
  any:
    - {succeed!: *pick}
    - {succeed!: *pick}
    - {fail!: *pick}
    - {fail!: *pick}
    - {failProbes!: *pick}
    - {image!: {pick!: *pick, image!: *other-image}}
    - {resize!: {pick!: *pick, resource!: {any: [cpu, memory]}}}

last: {any: [delete, delete, {patch!: {spec!: {activeDeadlineSeconds!: 1}}}]}
