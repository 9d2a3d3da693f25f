# The pods that programs create, and what may happen to them. ../generate/template.rs explains `any`, `all` and `!`, and
# program.rs the steps.

objects:
  - [serviceaccounts, {metadata: {name: default}}]
  - [configmaps, {metadata: {name: settings}, data: {a: one, b: "two\n", empty: ""}}]
  - [secrets, {metadata: {name: secret}, stringData: {c: three, d: four}}]

storage:
  - metadata: {name: "@namespace@"}
    spec:
      accessModes: [ReadWriteOnce]
      capacity: {storage: 1Mi}
      local: {path: /var/lib/local/@namespace@}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}
      claimRef: {namespace: "@namespace@", name: claim}
  - metadata: {name: claim}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}, storageClassName: "", volumeName: "@namespace@"}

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
      capabilities: {drop!: [ALL, NET_RAW], add: [NET_ADMIN]}
      seccompProfile: {type!: {any: [RuntimeDefault, Unconfined]}}
    workingDir: /dev
    terminationMessagePolicy: FallbackToLogsOnError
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
      - {name!: host, mountPath!: /v/host-all, readOnly!: true, recursiveReadOnly!: IfPossible}
      - {name!: optional, mountPath!: /v/optional}
      - {name!: claim, mountPath!: /v/claim, readOnly: true, subPath: part}

  - &hooks
    lifecycle:
      any:
        - {postStart!: &hook {any: [{exec!: {command!: {all: [/bin/busybox, "true"]}}}, {sleep!: {seconds!: 1}}]}}
        - {preStop!: *hook}
        - {preStop!: {any: [&failing {exec!: {command!: {all: [/bin/busybox, "false"]}}}, {httpGet!: {port!: 8002, path!: /a}}]}}
  - &probe {periodSeconds!: 1, timeoutSeconds!: 5, failureThreshold!: 2}

spec:
  automountServiceAccountToken!: false
  terminationGracePeriodSeconds!: 5
  restartPolicy!: {any: [Always, OnFailure, Never]}
  hostname: host
  dnsPolicy: {any: [Default, ClusterFirstWithHostNet]}
  shareProcessNamespace: {any: [false, true]}
  enableServiceLinks: false
  imagePullSecrets: [{name!: absent}]
  nodeSelector: {kubernetes.io/os!: {any: [linux, linux, linux, linux, linux, linux, linux, linux, linux, other]}}
  readinessGates: [{conditionType!: example.com/gate}]
  subdomain: sub
  hostAliases: [{ip!: 192.0.2.1, hostnames!: [one, two]}]
  dnsConfig: {searches: [example.test], options: [{name!: ndots, value!: "2"}, {name!: edns0}]}
  # With containerd 1.6, a kubelet cannot create a sandbox that has a group but no user.
  securityContext:
    any:
      - &groups
        fsGroup: 4000
        fsGroupChangePolicy: OnRootMismatch
        supplementalGroups: [5000]
        sysctls: [{name!: net.ipv4.ip_unprivileged_port_start, value!: "80"}]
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
      livenessProbe: {<<: *probe, httpGet!: *a, initialDelaySeconds!: 2, terminationGracePeriodSeconds: 3}
    - any:
        - &second
          <<: *container
          name!: b
          args!: &b {all: [b, "8003"]}
          restartPolicy: {any: [Always, OnFailure, Never]}
          readinessProbe: {<<: *probe, exec!: {command!: {all: [/bin/busybox, test, -e, /dev/shm/b]}}}
        # These cannot start, or need more of the node.
        - any:
            - {<<: *second, image!: keelstone.local/absent:1, volumeMounts!: {all: []}}
            - {<<: *second, securityContext!: {runAsNonRoot!: true, runAsUser: {any: [0, 2000]}}}
            - {<<: *second, env!: [{name!: KEY, valueFrom!: {configMapKeyRef!: {name!: settings, key!: late, optional: true}}}]}
            - {<<: *second, restartPolicy!: Never, command!: {all: [/absent]}}
            - {<<: *second, restartPolicy!: Never, lifecycle!: {postStart!: *failing}}
            - <<: *second
              env!: [{name!: PART, value!: x}]
              volumeMounts!: [{name!: empty, mountPath!: /v/empty-part, subPathExpr!: {any: [$(PART)/y, $(UNKNOWN)]}}]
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
          - {downwardAPI!: {items!: [{path!: memory, resourceFieldRef!: {containerName!: a, resource!: requests.memory}}]}}
    - {name!: claim, persistentVolumeClaim!: {claimName!: claim, readOnly: true}}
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
    - any:
        - {edit!: {resource!: configmaps, name!: settings, patch!: {data!: {a: new, late!: x, empty: null}}}}
        - {edit!: {resource!: secrets, name!: secret, patch!: {stringData!: {c!: new, absent: x}}}}
        - {patch!: {metadata!: {labels!: {a!: new, b: null}}}}
    - patchPart!:
        any:
          - {subresource!: status, patch!: {status!: {conditions!: [{type!: example.com/gate, status!: {any: ["True", "False"]}}]}}}
          - subresource!: ephemeralcontainers
            patch!:
              spec!:
                ephemeralContainers!:
                  - name!: debug
                    image!: *image
                    imagePullPolicy!: Never
                    command!: {all: [/bin/busybox, sh, -c, *script, debug, "8004"]}
                    targetContainerName: a
          # A kubelet lowers a memory limit only if it knows the usage, which it cannot read here.
          - {subresource!: resize, patch!: {spec!: {resources!: {limits!: {cpu!: 300m}}}}}

last: {any: [delete, delete, {patch!: {spec!: {activeDeadlineSeconds!: 1}}}]}
