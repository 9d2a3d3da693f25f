# The pods that programs create, and what may happen to them. ../generate/template.rs explains `any`, `all` and `!`, and
# program.rs the steps.

objects:
  - [serviceaccounts, {metadata: {name: default}}]
  - [configmaps, {metadata: {name: settings}, data: {a: one, b: "two\n", empty: "", 1.odd-key: $(a)}, binaryData: {bytes: AP8K}}]
  - [secrets, {metadata: {name: secret}, stringData: {c: three, d: four}}]
  - [services, {metadata: {name: web-1}, spec: {ports: [{name: dns-udp, port: 53, protocol: UDP}, {name: web, port: 80}]}}]
  - [services, {metadata: {name: headless}, spec: {clusterIP: None, ports: [{port: 80}]}}]

runtimeClass: {metadata: {name: heavy}, handler: runc, overhead: {podFixed: {cpu: 5m, memory: 4Mi}}}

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
    printf 'I am %s\n\nthird line\n' $0; touch /dev/shm/$0; httpd -p $1 -h /dev/shm 2>/dev/null; sleep 1000000 & wait

  # The requests of all concurrent programs must fit on two CPUs.
  - &resources
    any:
      - {requests!: {cpu: 10m, memory: 16Mi}}
      - {requests!: {cpu!: 10m, memory: 16Mi}, limits!: {cpu: 100m, memory: 64Mi, ephemeral-storage: 10Mi}}
      - {limits!: {cpu!: 50m, memory!: 48Mi}}
      - {limits!: {memory!: 32Mi}}
      - {limits!: {ephemeral-storage!: {any: [10Mi, 11M, 1Gi]}}}

  - &container
    image!: *image
    imagePullPolicy!: Never
    command!: {all: [/bin/busybox, sh, -c, *script]}
    resources: *resources
    securityContext:
      any:
        - &confined
          runAsUser: 2000
          readOnlyRootFilesystem: true
          allowPrivilegeEscalation: false
          capabilities: {drop!: [ALL, NET_RAW], add: [NET_ADMIN]}
          seccompProfile: &seccomp {type!: {any: [RuntimeDefault, Unconfined]}}
        - *confined
        - {privileged: true, runAsUser!: {any: [0, 2000]}, runAsGroup: 2500, seccompProfile: *seccomp}
    workingDir: /dev
    stdin: true
    tty: {any: [false, false, true]}
    terminationMessagePath: {any: [/dev/termination-log, /v/message]}
    terminationMessagePolicy: FallbackToLogsOnError
    envFrom: [{configMapRef!: {name!: settings}, prefix: P_}, {secretRef!: {name!: absent, optional!: true}}]
    env:
      - {name!: TEXT, value!: "$(P_a) $$(a) $(UNKNOWN)"}
      - {name!: {any: [TEXT, P_a, WEB_1_SERVICE_PORT, "odd name!"]}, value: "$(TEXT) $(WEB_1_SERVICE_PORT) $(SECRET) $($(FIELD)"}
      - {name!: LABEL, valueFrom!: {fieldRef!: {fieldPath!: {any: ["metadata.labels['a']", "metadata.annotations['x']", status.podIPs]}}}}
      - {name!: OTHER, valueFrom!: {resourceFieldRef!: {containerName: a, resource!: requests.ephemeral-storage, divisor: 1Mi}}}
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
      - {name!: device, mountPath!: /v/device}
      - {name!: secret, mountPath!: {any: [/v/empty-memory/nested, /v/slash/, v/relative]}, subPath: {any: [d, missing]}}
      - {name!: optional, mountPath!: /v/optional}
      - {name!: claim, mountPath!: /v/claim, readOnly: true, subPath: part}

  - &hooks
    lifecycle:
      any:
        - {postStart!: &hook {any: [{exec!: {command!: {all: [/bin/busybox, "true"]}}}, {sleep!: {seconds!: 1}}]}}
        - {preStop!: *hook}
        - {preStop!: {any: [&failing {exec!: {command!: {all: [/bin/busybox, "false"]}}}, {httpGet!: {port!: 8002, path!: /a}}]}}
  - &variables ["A='1'\n", "# comment\nB='2'\nA='two\nlines'\nA='later'", "B='2'\n", "A=unquoted\n"]
  - &probe {periodSeconds!: 1, timeoutSeconds!: 5, failureThreshold!: 2}

spec:
  automountServiceAccountToken!: false
  terminationGracePeriodSeconds!: 5
  restartPolicy!: {any: [Always, OnFailure, Never]}
  hostname: host
  hostnameOverride: {any: [null, null, null, other.example.test]}
  setHostnameAsFQDN: {any: [false, true]}
  hostNetwork: &rarely {any: [false, false, false, true]}
  hostPID: *rarely
  priorityClassName: {any: ["", system-node-critical, system-cluster-critical]}
  runtimeClassName: {any: [null, heavy]}
  dnsPolicy: {any: [Default, ClusterFirstWithHostNet, None]}
  shareProcessNamespace: {any: [false, true]}
  enableServiceLinks: false
  imagePullSecrets: [{name!: absent}]
  nodeSelector: {kubernetes.io/os!: {any: [linux, linux, linux, linux, linux, linux, linux, linux, linux, other]}}
  readinessGates: [{conditionType!: example.com/gate}]
  subdomain: sub
  hostAliases: [{ip!: 192.0.2.1, hostnames!: [one, two]}]
  dnsConfig: {nameservers!: [192.0.2.53, 10.96.0.10], searches: [example.test, cluster.local.], options: [{name!: ndots, value!: "2"}, {name!: edns0}]}
  # With containerd 1.6, a kubelet cannot create a sandbox that has a group but no user.
  securityContext:
    any:
      - &groups
        fsGroup: 4000
        fsGroupChangePolicy: OnRootMismatch
        supplementalGroups: [5000]
        seccompProfile: *seccomp
        sysctls: [{name!: net.ipv4.ip_unprivileged_port_start, value!: "80"}]
      - {<<: *groups, runAsUser!: 1000, runAsGroup: 3000}
  resources:
    any:
      - {limits!: {cpu: 250m, memory!: 256Mi}}
      - {requests!: {cpu!: 200m, memory: 200Mi}}
      - {requests!: {cpu!: 200m, memory!: 256Mi}, limits!: {cpu!: 200m, memory!: 256Mi}}
  initContainers:
    - any:
        - {<<: *container, name!: quick, command!: {all: [/bin/busybox, "true"]}}
        - <<: *container
          name!: quick
          command!: {all: [/bin/busybox, sh, -c, 'printf "$0" >/v/empty/variables || true', {any: *variables}]}
          volumeMounts!: [{name!: empty, mountPath!: /v/empty}]
    - {<<: *container, name!: init, args!: {all: [init, "8000"]}}
    - <<: [*container, *hooks]
      name!: sidecar
      args!: {all: [sidecar, "8001"]}
      restartPolicy!: Always
      resizePolicy: &resize-policy [{resourceName!: {any: [cpu, memory]}, restartPolicy!: {any: [NotRequired, RestartContainer]}}]
      restartPolicyRules: [{action!: RestartAllContainers, exitCodes!: &codes {operator!: {any: [In, NotIn]}, values!: [1]}}]
      startupProbe: {<<: *probe, httpGet!: &sidecar {path!: /sidecar, port!: 8001}, failureThreshold!: 30}
      readinessProbe: {<<: *probe, httpGet!: *sidecar}
      livenessProbe: {<<: *probe, httpGet!: *sidecar, initialDelaySeconds!: 2}
  containers!:
    - <<: [*container, *hooks]
      name!: a
      args!: {all: [a, "8002", "$(TEXT) $$(TEXT) $(P_a)"]}
      ports!: [{name!: web, containerPort!: 8002}]
      resizePolicy: *resize-policy
      startupProbe: {<<: *probe, tcpSocket!: {port!: {any: [8002, web]}}, failureThreshold!: 30}
      readinessProbe: {<<: *probe, httpGet!: &a {path!: {any: [/a, a, "/a?b=c"]}, port!: {any: [8002, web]}}}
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
            - {<<: *second, env!: [{name!: KEY, valueFrom!: {fileKeyRef!: {volumeName!: empty, path!: variables, key!: A, optional: true}}}]}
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
    - {name!: empty, emptyDir!: {sizeLimit: {any: [8Mi, 8Mi, "0"]}}}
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
          - {path!: cpu, resourceFieldRef!: {containerName!: a, resource!: {any: [limits.cpu, requests.cpu]}, divisor: 1m}}
          - {path!: uid, fieldRef!: {fieldPath!: metadata.uid}, mode: *mode}
    - name!: projected
      projected!:
        defaultMode: *mode
        sources!:
          - {configMap!: {name!: settings}}
          - {secret!: {name!: secret, items: [{key!: c, path!: in/c}]}}
          - {secret!: {name!: absent, optional!: true}}
          - {clusterTrustBundle!: {name!: absent, optional!: true, path!: roots}}
          - {serviceAccountToken!: {path!: token}}
          - {downwardAPI!: {items!: [{path!: memory, resourceFieldRef!: {containerName!: a, resource!: requests.memory}}]}}
    - {name!: claim, persistentVolumeClaim!: {claimName!: claim, readOnly: true}}
    - name!: host
      hostPath!: {path!: "/var/lib/@namespace@", type!: {any: [DirectoryOrCreate, DirectoryOrCreate, FileOrCreate, Directory]}}
    - {name!: device, hostPath!: {path!: /dev/null, type: {any: [CharDevice, CharDevice, CharDevice, "", Socket]}}}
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
    - write!:
        pick!: *pick
        path!: {any: [fd/1, fd/1, root/dev/termination-log]}
        text!: {any: ["line\n", "no end ", "é\r\n"]}
        times!: {any: [1, 100, 5000]}
    - {write!: {pick!: *pick, path!: {any: [root/large, root/v/empty/large]}, text!: x, times!: {any: [9000000, 12000000]}}}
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

logs:
  logs!:
    any:
      - {previous: "true", tailLines: &tail {any: ["0", "1", "3"]}, timestamps: "true", sinceSeconds: "3600"}
      - {previous: "true", tailLines: *tail, limitBytes: {any: ["1", "12"]}, sinceTime: {any: ["2000-01-01T00:00:00Z", "2100-01-01T00:00:00Z"]}}

last: {any: [delete, delete, {patch!: {spec!: {activeDeadlineSeconds!: 1}}}]}
