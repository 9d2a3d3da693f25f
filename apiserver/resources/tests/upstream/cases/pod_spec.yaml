# New pods. cases.go describes a group, long.go the short form of long values.
pods.v1:
  a:
  # Annotations
  - under: /metadata/annotations
    each:
      kubernetes.io~1config.mirror: [x]
      controller.kubernetes.io~1pod-deletion-cost: ["0", "-5", "-05", "2147483647", "2147483648", "05", "+5", ""]
      scheduler.alpha.kubernetes.io~1tolerations: ["", x, "null", '[{"key": "a"}]', '[{"operator": "x"}]']
      seccomp.security.alpha.kubernetes.io~1pod: [runtime/default, docker/default, unconfined, localhost/a, localhost//a, localhost/../a, x]
      container.seccomp.security.alpha.kubernetes.io~1c: [unconfined, localhost/../a, ""]
      container.apparmor.security.beta.kubernetes.io~1c: [runtime/default, unconfined, "", localhost/a, localhost/, "localhost/a ", x]
      container.apparmor.security.beta.kubernetes.io~1d: [unconfined]
  - with: {/metadata/annotations: {kubernetes.io/config.mirror: x}, /spec/nodeName: n1}
    each: {/spec/resourceClaims: [null, [{name: a, resourceClaimName: a}]]}
  - with: {/spec/containers/0/securityContext: {seccompProfile: {type: Unconfined}, appArmorProfile: {type: Unconfined}}}
    each: &profiles
      /metadata/annotations/container.seccomp.security.alpha.kubernetes.io~1c: [unconfined, docker/default, localhost/a, localhost/b]
      /metadata/annotations/container.apparmor.security.beta.kubernetes.io~1c: [unconfined, runtime/default, localhost/a, localhost/b]
      /metadata/annotations/seccomp.security.alpha.kubernetes.io~1pod: [runtime/default]
  - with: {/spec/containers/0/securityContext: {seccompProfile: {type: RuntimeDefault}, appArmorProfile: {type: RuntimeDefault}}}
    each: *profiles
  - with: {/spec/containers/0/securityContext: {seccompProfile: {type: Localhost, localhostProfile: a}, appArmorProfile: {type: Localhost, localhostProfile: a}}}
    each: *profiles
  - with: {/spec/securityContext: {seccompProfile: {type: Unconfined}, appArmorProfile: {type: Unconfined}}}
    each: *profiles

  # Security
  - under: /spec/containers/0/securityContext
    with: &local {seccompProfile: {type: Localhost, localhostProfile: a}, appArmorProfile: {type: Localhost, localhostProfile: a}}
    each: &files
      seccompProfile/localhostProfile: [a/b.json, ..a, "", ../a.json, a/../../b.json, /a.json, null]
      appArmorProfile/type: [Unconfined]
      appArmorProfile/localhostProfile: ["", " ", "a ", <a*4095>, <a*4096>, null]
  - {under: /spec/securityContext, with: *local, each: *files}
  - under: /spec/containers/0/securityContext
    with: {allowPrivilegeEscalation: false}
    each: {privileged: [true], capabilities/add: [[SYS_ADMIN], [CAP_SYS_ADMIN]]}
  - under: /spec/securityContext
    each:
      runAsUser: [2147483647, 2147483648]
      seLinuxChangePolicy: [Recursive, MountOption, x]
      windowsOptions/gmsaCredentialSpec: [<a*65536>, <a*65537>]
      windowsOptions/runAsUserName: [a, 'd\a', 'a.example.com\a', 'a b\a', <a*104>, <a*105>, "a\tb", 'a\b\c', '\a', 'd\', '.d\a', '. .', a@b,
        '<a.*127>a\a', '<a.*127>aa\a', '<_*15>\a', '<_*16>\a']
  - with: {/spec/securityContext/sysctls: [{name: net.core.somaxconn, value: "1"}, {name: kernel/shmmax, value: "1"}]}
    each: {/spec/hostNetwork: [true], /spec/hostIPC: [true], /spec/hostPID: [true]}
  - under: /spec
    with: {hostUsers: false, volumes: [{name: v, persistentVolumeClaim: {claimName: v}}]}
    each:
      hostNetwork: [true]
      hostPID: [true]
      hostIPC: [true]
      containers/0/volumeDevices: [[{name: v, devicePath: /v}]]
      containers/0/securityContext/procMount: [Unmasked]
  - with: {/spec/hostPID: true, /spec/shareProcessNamespace: true}

  # Operating systems
  - under: /spec
    with: {os/name: linux}
    each: {securityContext/windowsOptions: [{}], containers/0/securityContext/windowsOptions: [{}]}
  - under: /spec
    with: {os/name: windows}
    each:
      securityContext:
      - {runAsNonRoot: true, sysctls: [], windowsOptions: {runAsUserName: a}}
      - {appArmorProfile: {type: Unconfined}, seLinuxOptions: {}, seccompProfile: {type: Unconfined}, fsGroup: 0, fsGroupChangePolicy: Always,
        sysctls: [{name: a, value: b}], runAsUser: 0, runAsGroup: 0, supplementalGroups: [1], supplementalGroupsPolicy: Merge, seLinuxChangePolicy: Recursive}
      containers/0/securityContext:
      - {runAsNonRoot: true}
      - {appArmorProfile: {type: Unconfined}, seLinuxOptions: {}, seccompProfile: {type: Unconfined}, capabilities: {}, readOnlyRootFilesystem: false,
        privileged: false, allowPrivilegeEscalation: true, procMount: Default, runAsUser: 0, runAsGroup: 0}
      hostUsers: [true]
      hostPID: [true, false]
      hostIPC: [true]
      shareProcessNamespace: [false]
      resources: [{limits: {cpu: "1"}}]
  - under: /spec
    with: {hostNetwork: true, containers/0/securityContext/windowsOptions/hostProcess: true}
    each: {hostNetwork: [false], securityContext/windowsOptions/hostProcess: [true, false], initContainers: [[{name: i, image: i}]]}

  # Names and the network
  - under: /spec
    with: {hostnameOverride: a}
    each: {hostNetwork: [true], setHostnameAsFQDN: [true, false]}
  - under: /spec
    each:
      dnsConfig/searches: [[.], [a.], [..], [_a._tcp.b_c], [__a], [a_], [<a*253>.], [<a*254>], {times: 32, item: a#}, {times: 33, item: a#},
        [<a*248>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>],
        [<a*249>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>, <a*224>]]
      dnsConfig/nameservers: [[01.2.3.4], ["::ffff:1.2.3.4"], ["2001:DB8::0:1"], ["fe80::1%eth0"], [...]]
      hostAliases: [[{ip: 01.2.3.4}]]
      activeDeadlineSeconds: [2147483647, 2147483648]
      tolerations: [[{key: a, operator: Gt, value: "1"}], [{key: a, operator: Exists, value: b}]]
      initContainers:
      - {times: 2, item: {name: i#, image: i, ports: [{containerPort: 1, hostPort: 1}]}}
      - [{name: i, image: i, ports: [{containerPort: 1, hostPort: 1}, {containerPort: 2, hostPort: 1}]}]
      - [{name: i, image: i, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]
      - [{name: i, image: i, restartPolicy: Always, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]
      - [{name: i, image: i, restartPolicyRules: [{action: Restart, exitCodes: {operator: In}}]}]
      - [{name: c, image: i}]
  - with: {/spec/dnsPolicy: None, /spec/dnsConfig: {searches: [a]}}
  - with: {/spec/hostNetwork: true, /spec/containers/0/ports: [{containerPort: 1, hostPort: 2}]}
  - with: {/spec/restartPolicy: Never, /spec/containers/0/resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}
  - under: /spec/containers/0
    with: {restartPolicy: Never}
    each:
      restartPolicyRules:
      - [{action: Restart, exitCodes: {operator: In, values: {times: 255, item: 1}}}]
      - [{action: Restart, exitCodes: {operator: In, values: {times: 256, item: 1}}}]
      - [{action: x, exitCodes: {operator: x}}]
      lifecycle/preStop: [{sleep: {seconds: 30}}, {sleep: {seconds: 31}}, {exec: {command: [a]}, sleep: {seconds: 1}}]

  # Variables
  - under: /spec/containers/0
    each:
      envFrom: [[{configMapRef: {name: a-}}], [{secretRef: {name: "-"}}], [{prefix: "1 a", secretRef: {name: a}}], [{prefix: a=, secretRef: {name: a}}]]
      env: [[{name: "1 a"}], [{name: a=}]]
  - under: /spec/containers/0/env
    with: {"": [{name: A}], /spec/volumes: [{name: e, emptyDir: {}}, {name: s, secret: {secretName: s}}]}
    each:
      0/valueFrom/fieldRef/fieldPath: [spec.host, status.phase, "metadata.annotations['Example.com/a']", "metadata.labels['Example.com/a']", "metadata.name['a']", "metadata.labels['']"]
      0/valueFrom/resourceFieldRef:
      - {resource: limits.cpu, divisor: 1000m}
      - {resource: limits.cpu, divisor: 1Ki}
      - {resource: requests.memory, divisor: 1024Ki}
      - {resource: requests.memory, divisor: 1m}
      - {resource: limits.ephemeral-storage, divisor: "2"}
      - {resource: limits.hugepages-2Mi, divisor: 1Gi}
      - {resource: limits.hugepages-2Mi, divisor: 2Mi}
      0/valueFrom: [{fieldRef: {fieldPath: metadata.name}, secretKeyRef: {name: a, key: a}}]
      0/valueFrom/fileKeyRef: [{volumeName: e, path: /a, key: A}, {volumeName: s, path: a, key: A}, {volumeName: e, path: ../a, key: a=}]

  # Amounts and claims
  - under: /spec/containers/0/resources
    each:
      limits: [{cpu: "1", hugepages-2Mi: 4Mi}, {cpu: "1", hugepages-2Mi: 3Mi}, {cpu: "1", hugepages-x: "1"}, {cpu: "1", hugepages-0: "0"}, {hugepages-2Mi: 2Mi},
        {requests.example.com/a: "1"}, {kubernetes.io/a: 500m}, {pods: "1"}, {limits.hugepages-2Mi: "1"}]
      "": [{limits: {example.com/a: "2"}, requests: {example.com/a: "1"}}, {limits: {cpu: "1"}, requests: {cpu: "2"}}]
  - under: /spec/containers/0/resources
    with: {/spec/resourceClaims: [{name: a, resourceClaimName: a}]}
    each:
      claims: [[{name: a, request: r}, {name: a, request: s}], [{name: a, request: r}, {name: a, request: r}], [{name: a, request: r}, {name: a}], [{name: a}, {name: a, request: r}], [{name: b}]]
      /spec/resourceClaims/0/resourceClaimTemplateName: [a]
  - under: /spec/resources
    with: {/spec/containers/0/resources/limits: {cpu: "2", hugepages-2Mi: 4Mi}}
    each: {"": [{}], requests: [{cpu: "1"}, {cpu: "2"}], limits: [{cpu: "1"}, {cpu: "2", hugepages-2Mi: 2Mi}, {ephemeral-storage: "1"}]}

  # Placement
  - under: /spec/affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution
    with: {"": [{topologyKey: z, labelSelector: {}, matchLabelKeys: [app]}]}
    each: {0/mismatchLabelKeys: [[app], [b]], 0/labelSelector: [null, {matchLabels: {app: web}}]}
  - under: /spec/topologySpreadConstraints
    with: {"": [{maxSkew: 1, topologyKey: z, whenUnsatisfiable: ScheduleAnyway, labelSelector: {}, matchLabelKeys: [app]}]}
    each: {0/minDomains: [1], 0/labelSelector: [null, {matchLabels: {app: web}}]}

  # Mounts and devices
  - under: /spec/containers/0
    with:
      /spec/volumes: [{name: e, emptyDir: {}}, {name: p, persistentVolumeClaim: {claimName: p}}, {name: q, persistentVolumeClaim: {claimName: q}}]
      volumeMounts: [{name: q, mountPath: /q}]
    each:
      volumeDevices: [[{name: p, devicePath: /p}], [{name: e, devicePath: /p}], [{name: q, devicePath: /p}], [{name: p, devicePath: /q}], [{name: p, devicePath: /a/../b}]]
      volumeMounts/0/mountPropagation: [Bidirectional, HostToContainer]
      volumeMounts/0/subPath: [/a, a/../b, ..a]
      volumeMounts/0:
      - {name: q, mountPath: /q, recursiveReadOnly: IfPossible}
      - {name: q, mountPath: /q, subPath: a, subPathExpr: b}
      - {name: q, mountPath: /q, readOnly: true, recursiveReadOnly: Enabled, mountPropagation: HostToContainer}
  - under: /spec
    with: {volumes: [{name: e, emptyDir: {}}], containers/0/volumeMounts: [{name: e, mountPath: /e, mountPropagation: Bidirectional}]}
    each: {containers/0/securityContext/privileged: [true, false], initContainers: [[{name: i, image: i, volumeMounts: [{name: e, mountPath: /e, mountPropagation: Bidirectional}]}]]}

  # Volumes
  - with: {/spec/volumes: [{name: v, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}, {name: w, persistentVolumeClaim: {claimName: w}}]}
    each:
      /metadata/name: [<a*251>, <a*252>]
      /spec/volumes/1/persistentVolumeClaim/claimName: [a-v, a-w]
      /spec/volumes/0/ephemeral/volumeClaimTemplate/metadata: [{labels: {a: b}}, {name: a}, {annotations: {a: <a*262144>}}]
      /spec/volumes/0/ephemeral/volumeClaimTemplate/spec/dataSourceRef: [{kind: PersistentVolumeClaim, name: a, namespace: B}]
  - under: /spec/volumes/0/iscsi
    with: {/spec/volumes: [{name: v, iscsi: {targetPortal: a, iqn: "iqn.2001-04.com.example:a", lun: 0}}]}
    each: &iscsi
      iqn: [iqn.2001-04.com.example, "iqn.2001-04.-:a", "iqn.2001-04.a:b c", eui.<z*16>, eui.<a*15>, naa.<a*32>, naa.<a*33>, x]
      initiatorName: ["iqn.2001-04.a:b", iqn.a, eui.a, naa.a, x]
      chapAuthSession: [true]
      "":
      - {targetPortal: <a*62>, iqn: eui.<a*16>, lun: 0, initiatorName: eui.<a*16>}
      - {targetPortal: <a*63>, iqn: eui.<a*16>, lun: 0, initiatorName: eui.<a*16>}
  - under: /spec/volumes/0
    with: {/spec/volumes: [{name: v}]}
    each:
      fc: [{targetWWNs: [a], lun: 255}, {targetWWNs: [a], lun: 256}, {targetWWNs: [a], lun: 0, wwids: [a]}]
      flocker: [{datasetName: a, datasetUUID: b}]
      flexVolume: [{driver: a, options: {a.K8s.io/b: c}}, {driver: a, options: {ak8s.io/b: c}}]
      quobyte: [{registry: "a:1,[::1]:2", volume: a, tenant: <a*64>}, {registry: "a:1", volume: a, tenant: <a*65>}]
      azureDisk: [{diskName: a, diskURI: /subscriptions/a, kind: Managed}, {diskName: a, diskURI: "https://a", kind: Managed}]
      secret: [{secretName: a, items: [{key: a, path: ..a}]}, {secretName: a, items: [{key: a, path: a.., mode: 511}]}, {secretName: a, items: [{key: a, path: a, mode: 512}]}]
      csi: [{driver: a, nodePublishSecretRef: {name: B}}]
      downwardAPI/items: [[{path: a, fieldRef: {fieldPath: metadata.name}, mode: 512}], [{path: a, resourceFieldRef: {resource: limits.cpu}}], [{path: a, fieldRef: {fieldPath: x}, resourceFieldRef: {resource: limits.cpu}}]]
      projected/sources: [[{serviceAccountToken: {path: a}}]]
  - under: /spec/volumes/0/projected/sources
    with: {/spec/serviceAccountName: a, /spec/volumes: [{name: v, projected: {sources: [{secret: {name: a, items: [{key: a, path: a}]}}, {}]}}]}
    each:
      1/secret: [{name: a, items: [{key: a, path: a}]}]
      1/configMap: [{name: a, items: [{key: a, path: a}]}, {name: a, items: [{key: a, path: a/b}]}]
      1/downwardAPI/items: [[{path: a, fieldRef: {fieldPath: metadata.name}}]]
      1/serviceAccountToken: [{path: a}, {path: b, expirationSeconds: 4294967296}, {path: b, expirationSeconds: 4294967297}]
      1/clusterTrustBundle: [{name: a, path: a}, {name: "a.b:c:d", path: b}, {name: "a:b", path: b}, {name: "a.b:c:D", path: b}, {name: a, signerName: a.b/c, path: b},
        {name: a, labelSelector: {}, path: b}, {signerName: a/b, path: b}, {signerName: a.b/C, path: b}, {signerName: <a.*127>a/b, path: b}, {signerName: a.b/<a.*284>a, path: b},
        {}, {name: "", path: b}, {name: A, path: b}, {signerName: "", path: b}]
      "1": [{secret: {name: a}, configMap: {name: a}}]
  - under: /spec/volumes/0/projected/sources/1/podCertificate
    with: {/spec/volumes: [{name: v, projected: {sources: [{secret: {name: a, items: [{key: a, path: a}]}}, {podCertificate: {signerName: kubernetes.io/a, keyType: ED25519, keyPath: k}}]}}]}
    each:
      credentialBundlePath: [a]
      keyType: [x]
      keyPath: [a, null]
      certificateChainPath: [a, c]
      maxExpirationSeconds: [3599, 3600, 86400, 86401]
      userAnnotations: [{a: b}, {a.b/c: <a*262139>}, {a.b/c: <a*262140>}]

persistentvolumes.v1:
  b:
  - under: /spec/iscsi
    with: {/spec/nfs: null, "": {targetPortal: a, iqn: "iqn.2001-04.com.example:a", lun: 0}}
    each: *iscsi

podtemplates.v1:
  a:
  - under: /template
    each:
      spec/containers/0/image: [" "]
      spec/volumes: [[{name: v, projected: {sources: [{serviceAccountToken: {path: a}}]}}]]
      spec/ephemeralContainers: [[{name: e, image: e}]]
      metadata/annotations: [{kubernetes.io/config.mirror: x}, {controller.kubernetes.io/pod-deletion-cost: x}, {a: <a*262143>}, {a: <a*262144>}]
  - with: {/template/spec/hostNetwork: true, /template/spec/containers/0/ports: [{containerPort: 1}]}
