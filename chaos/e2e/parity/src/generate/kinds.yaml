# The built-in kinds that programs write. template.rs explains `any`, `all` and `!`, and mod.rs the fields of a kind.
# Each field has few values, so that managers often agree and often conflict.

metadata:
  labels: {tier: &xy {any: [x, y]}, team: *xy}
  annotations: {note: *xy, example.com/b: *xy}
  finalizers: {any: [&finalizers [example.com/p, example.com/q], *finalizers, *finalizers, *finalizers, [example.com/p, orphan, foregroundDeletion]]}
  ownerReferences:
    - {apiVersion!: v1, kind!: ConfigMap, name!: *xy, uid!: u1, controller: &bool {any: [true, false]}}
    - {apiVersion!: apps/v1, kind!: Deployment, name!: x, uid!: u2, blockOwnerDeletion: *bool}

scale:
  apiVersion!: autoscaling/v1
  kind!: Scale
  metadata!: {namespace: "@namespace@", labels: {tier!: x}}
  status: {replicas: 1}

texts:
  cidr: [10.1.0.0/16, 10.2.0.0/16]
  ip: [192.0.2.1, 192.0.2.2]
  ips: [192.0.2.1, "2001:db8::1"]
  operator: [In, Exists]
  path: [/x, x]
  resourceversion: ["1"]
  restartpolicy: [Always, Never, OnFailure]
  status: ["True", "False"]

avoided:
  # The first three say which object is meant. Kubernetes returns `selfLink` from a dry run, and never stores it.
  ObjectMeta: [name, generateName, namespace, managedFields, selfLink]
  # Always refused, and the table of types lacks its protobuf form.
  JSONSchemaProps: [dependencies]
  # It would affect concurrent programs.
  PriorityClass: [globalDefault]
  # Differences that docs/reference/api.md lists.
  HorizontalPodAutoscalerStatus: [currentCPUUtilizationPercentage]
  ServiceSpec: [clusterIPs]
  NodeSystemInfo: [swap]

parts:
  - &small {any: [0, 1, 2]}
  - &some {any: [1, 2]}
  - &time {any: ["2002-02-02T00:00:00Z", "2003-03-03T00:00:00Z"]}
  - &micro {any: ["2002-02-02T00:00:00.000001Z", "2003-03-03T00:00:00.000000Z"]}
  - &map {p: *xy, q: *xy}
  - &labels {matchLabels: {app: *xy}, matchExpressions: [{key!: tier, operator!: In, values!: [x, y]}, {key!: team, operator!: Exists}]}
  - &truth {any: ["True", "False"]}
  - &conditions [{type!: P, status!: *truth, reason: *xy}, {type!: Q, status!: *truth}]
  - &standard-conditions
    - &condition {type!: P, status!: *truth, reason!: *xy, message!: *xy, lastTransitionTime!: *time}
    - {<<: *condition, type!: Q, observedGeneration: *small}
  - &zones {nodeSelectorTerms!: [{matchExpressions!: [{key!: zone, operator!: In, values!: [x, y]}]}]}
  - &balancer {ingress: [{ip!: 192.0.2.1}, {hostname!: x.example.com, ports: [{port!: 80, protocol!: TCP}]}]}

  # Pods
  - &amounts {cpu: {any: [100m, 200m]}, memory: {any: [16Mi, 32Mi]}}
  - &resources {requests: *amounts, limits: {cpu: {any: [200m, "1"]}, memory: {any: [32Mi, 64Mi]}}}
  - &env
    - {name!: A, value: *xy}
    - {name!: B, value: *xy}
    - {name!: C, valueFrom!: {any: [{fieldRef!: {fieldPath!: metadata.name}}, {resourceFieldRef!: {resource!: limits.cpu}}]}}
  - &main {name!: main, image!: {any: ["i:1", "i:2", i, "i:latest@sha256:0000000000000000000000000000000000000000000000000000000000000000"]}, resources: *resources}
  - &side {name!: side, image!: "i:1", env: *env, securityContext: {runAsUser: *small}}
  - &containers
    - <<: *main
      args: [x, y]
      env: *env
      ports: [{containerPort!: 80, name: http}, {containerPort!: 53, protocol: {any: [TCP, UDP]}}]
      tty: *bool
      readinessProbe: {tcpSocket!: {port!: {any: [80, http]}}, periodSeconds: {any: [5, 10]}}
    - *side
  - &volumes [{name!: v, emptyDir: {medium: Memory}}, {name!: w, configMap!: {name!: *xy, optional: *bool}}]
  - &tolerations [{key!: x, operator!: Exists}, {key!: y, value: *xy, effect: NoSchedule}]
  - &term {topologyKey!: zone, labelSelector!: *labels, namespaces: [x], matchLabelKeys: [note], mismatchLabelKeys: [other]}
  - &profile {any: [{type!: {any: [RuntimeDefault, Unconfined]}}, {type!: Localhost, localhostProfile!: *xy}]}
  - &claim
    accessModes!: [ReadWriteOnce]
    resources!: {requests!: {storage!: {any: [1Gi, 5Gi, 5Gi]}}}
  # A pod has the fields of one of these groups, which keeps it small.
  - &usual
    containers!: *containers
    volumes: *volumes
    tolerations: *tolerations
    nodeSelector: {zone: *xy, disk: *xy}
    hostPID: *bool
    securityContext: {runAsUser: *small, supplementalGroups: [1, 2]}
    imagePullSecrets: [{name!: x}, {name!: y}]
  - &scheduled
    containers!: [*main]
    priorityClassName: {any: [high, high, high, system-node-critical]}
    runtimeClassName: slim
    nodeSelector: {zone: *xy, beta.kubernetes.io/os: linux}
    tolerations:
      - {key!: node.kubernetes.io/not-ready, operator!: Exists, effect!: NoExecute, tolerationSeconds: *small}
      - {key: slim, operator!: Exists, effect: NoExecute}
    schedulingGates: [{name!: x}, {name!: y}]
    affinity:
      nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: *zones}
      podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight!: *some, podAffinityTerm!: *term}]}
    topologySpreadConstraints:
      - &spread {topologyKey!: zone, maxSkew!: *some, whenUnsatisfiable!: DoNotSchedule, labelSelector!: {matchLabels!: {app!: x}}}
      - {<<: *spread, topologyKey!: rack, minDomains: 2, matchLabelKeys: [tier]}
  - &secured
    containers!:
      - <<: *main
        ports: [{containerPort!: 80, hostPort: 80}]
        securityContext!:
          capabilities: {add: [NET_ADMIN, CHOWN], drop: [ALL]}
          allowPrivilegeEscalation: *bool
          runAsNonRoot: *bool
          privileged: false
          appArmorProfile: *profile
          procMount: Default
    securityContext!:
      seccompProfile: *profile
      sysctls: [{name!: kernel.shm_rmid_forced, value!: "1"}, {name!: kernel.msgmax, value!: "1"}]
      fsGroup: *small
      seLinuxOptions: {level!: s0}
    hostNetwork: *bool
    os: {name!: linux}
    serviceAccountName: robot
    serviceAccount: robot
    hostAliases: [{ip!: 192.0.2.1, hostnames: [x, y]}, {ip!: 192.0.2.2, hostnames: [x]}]
    dnsConfig: {nameservers: [192.0.2.1], options: [{name!: ndots, value: "2"}]}
  - &mounted
    containers!:
      - <<: *main
        volumeMounts: [{name!: v, mountPath!: /v, readOnly: *bool}, {name!: v, mountPath!: /w, subPath: *xy}]
        envFrom: [{configMapRef!: {name!: *xy}, prefix: P}, {secretRef!: {name!: x}}]
        lifecycle: {preStop!: {any: [{sleep!: {seconds!: *small}}, {httpGet!: {port!: 80}}]}}
        livenessProbe: {any: [{grpc!: {port!: 80}}, {httpGet!: {port!: 80, httpHeaders: [{name!: A, value!: *xy}]}}]}
        resizePolicy: [{resourceName!: cpu, restartPolicy!: NotRequired}]
    resourceClaims: [{name!: x, resourceClaimName!: *xy}, {name!: y, resourceClaimTemplateName!: x}]
    volumes!:
      all:
        - any:
            - {name!: v, secret!: {secretName!: *xy, items: [{key!: x, path!: *xy}]}}
            - {name!: v, hostPath!: {path!: /x, type: Directory}}
            - {name!: v, persistentVolumeClaim!: {claimName!: *xy, readOnly: *bool}}
            - {name!: v, downwardAPI!: {items: [{path!: x, fieldRef!: {fieldPath!: metadata.labels}}]}}
            - {name!: v, projected!: {sources!: [{serviceAccountToken!: {path!: t}}, {configMap!: {name!: *xy}}]}}
            - {name!: v, ephemeral!: {volumeClaimTemplate!: {metadata: {labels: *map}, spec!: *claim}}}
            - {name!: v, csi!: {driver!: x, volumeAttributes: *map}}
            - {name!: v, image!: {reference!: {any: ["i:1", i]}}}
            - {name!: v, rbd!: {monitors!: [x], image!: x}}
  - &pod-annotations
    container.apparmor.security.beta.kubernetes.io/main: [runtime/default, localhost/x, x]
    container.seccomp.security.alpha.kubernetes.io/main: [runtime/default, unconfined, x]
    controller.kubernetes.io/pod-deletion-cost: ["1", "-1", "+1"]
    kubernetes.io/config.mirror: [x, y]
    scheduler.alpha.kubernetes.io/critical-pod: [""]
    scheduler.alpha.kubernetes.io/tolerations: ['[{"operator":"Exists"}]', '[{"operator":"x"}]', x]
    seccomp.security.alpha.kubernetes.io/pod: [runtime/default, localhost/x, x]
  - &selector {matchLabels!: {app!: x}}
  - &template
    metadata!: {labels!: {app!: x, tier: *xy}, annotations: {note: *xy}}
    spec!: {any: [*usual, *usual, *usual, *scheduled, *secured, *mounted]}
  - &pod
    automountServiceAccountToken!: {any: [false, false, true]}
    activeDeadlineSeconds: {any: [100, 200]}
    terminationGracePeriodSeconds: {any: [0, 10]}
  - &container-status
    name!: main
    image!: "i:1"
    imageID!: x
    ready!: *bool
    restartCount!: *small
    resources: *resources
    allocatedResources: *amounts
    state: {any: [{running!: {startedAt!: *time}}, {waiting!: {reason!: *xy}}]}

  # Jobs
  - &plain-job
    parallelism: *small
    backoffLimit: *small
    suspend: *bool
    template!:
      metadata: {labels: {tier: *xy, app: x}, annotations: {note: *xy}}
      spec!: {restartPolicy!: Never, containers!: {all: [*main]}, nodeSelector: {zone: *xy}}
  - &job
    any:
      - {<<: *plain-job, ttlSecondsAfterFinished: *small, activeDeadlineSeconds: *some, managedBy: example.com/x}
      - <<: *plain-job
        completionMode!: Indexed
        completions!: *some
        backoffLimitPerIndex: *small
        podReplacementPolicy: Failed
        successPolicy: {rules!: [{succeededCount!: 1}, {succeededIndexes!: "0"}]}
        podFailurePolicy:
          rules!: [{action!: FailJob, onExitCodes!: {operator!: In, values!: [1]}}, {action!: Ignore, onPodConditions!: [{type!: P}]}]

  # Networks, permissions, devices and admission
  - &peers [{podSelector!: {matchLabels: {app: *xy}}}, {ipBlock!: {cidr!: 10.1.0.0/16, except: [10.1.1.0/24]}}]
  - &backend {service!: {name!: *xy, port!: {any: [{number!: 80}, {name!: http}]}}}
  - &target {apiVersion!: apps/v1, kind!: Deployment, name!: *xy}
  - &token
    audiences: [x, y]
    expirationSeconds: {any: [60, 600, 600]}
    boundObjectRef: {apiVersion!: {any: [v1, v1, x/v1]}, kind!: {any: [Pod, Secret, Secret]}, name!: x, uid: u1}
  - &rules [{apiGroups!: [x], resources!: [x, y], verbs!: [get, list], resourceNames: [x]}]
  - &subjects [{kind!: User, name!: *xy}, {kind!: Group, name!: x}, {kind!: ServiceAccount, name!: x, namespace!: *xy}]
  - &device-selectors [{cel!: {expression!: {any: ['device.driver == "x"', "true"]}}}]
  - &opaque {driver!: x.example.com, parameters!: {p!: *small, q: {r!: *xy}}}
  - &devices
    devices!:
      requests!:
        all:
          - any:
              - {name!: r, exactly!: {deviceClassName!: *xy, count: *some, selectors: *device-selectors, tolerations: [{key!: x}]}}
              - {name!: r, firstAvailable!: [{name!: s, deviceClassName!: x}, {name!: t, deviceClassName!: y, allocationMode: All}]}
      constraints: [{matchAttribute!: x.example.com/p}]
      config: [{opaque!: *opaque}]
  - &taint {key!: *xy, value: *xy, effect!: {any: [NoSchedule, NoExecute]}, timeAdded!: *time}
  # No request matches these, so they do not affect other programs.
  - &nothing [{apiGroups!: [x.example.com], apiVersions!: [v1, v2], resources!: [nothings], operations!: [CREATE, UPDATE], scope: Cluster}]
  - &matches [{name!: x, expression!: &expression {any: ["true", "object.spec.p == 1"]}}, {name!: y, expression!: "false"}]
  - &match {resourceRules!: *nothing, namespaceSelector: *labels, matchPolicy: Exact}
  - &policy
    matchConstraints!: *match
    matchConditions: *matches
    variables: *matches
    failurePolicy: {any: [Fail, Ignore]}
  - &binding
    policyName!: *xy
    matchResources: *match
    paramRef: {name!: *xy, namespace: x, parameterNotFoundAction!: {any: [Allow, Deny]}}
  - &webhook
    name!: x.example.com
    admissionReviewVersions!: [v1]
    sideEffects!: {any: [None, NoneOnDryRun]}
    clientConfig!: {any: [{url!: "https://127.0.0.1:1/x"}, {service!: {namespace!: x, name!: *xy, path: /x}, caBundle: eA==}]}
    rules: *nothing
    objectSelector: *labels
    timeoutSeconds: *some
    matchConditions: *matches

kinds:
  - kind: ConfigMap
    plural: configmaps
    policies: [ResourceQuota]
    versions:
      v1: {data: *map, binaryData: {r: {any: [eA==, eQ==]}}, immutable: &rarely {any: [false, false, false, true]}}
  - kind: Secret
    plural: secrets
    selectors: {v1: type=Opaque}
    versions:
      v1:
        data: {p: {any: [eA==, eQ==]}, q: eA==, tls.crt!: eA==, tls.key!: eA==}
        stringData: {p: *xy, r: *xy}
        type: {any: [Opaque, Opaque, kubernetes.io/tls]}
        immutable: *rarely
  - kind: ServiceAccount
    plural: serviceaccounts
    annotations: {kubernetes.io/enforce-mountable-secrets: ["true", x]}
    needs:
      - [secrets, {apiVersion: v1, kind: Secret, metadata: {name: x, namespace: "@namespace@"}}]
    actions:
      token: {apiVersion!: authentication.k8s.io/v1, kind!: TokenRequest, spec!: *token}
    versions:
      v1: {secrets: [{name!: x, kind: Secret}, {name!: y}], imagePullSecrets: [{name!: x}, {name!: y}], automountServiceAccountToken: *bool}
  - kind: Service
    plural: services
    annotations:
      service.beta.kubernetes.io/load-balancer-source-ranges: [10.1.0.0/16, x]
      service.kubernetes.io/topology-aware-hints: [auto]
    weight: 4
    subresources: [status]
    policies: [ResourceQuota]
    selectors: {v1: spec.type=NodePort}
    versions:
      v1:
        spec!:
          any:
            - &service
              ports!:
                - {name!: http, port!: 80, targetPort: {any: [8080, web]}}
                - {name!: dns, port!: 53, protocol: {any: [TCP, UDP]}}
              selector: {app: *xy, tier: *xy}
              type: {any: [ClusterIP, ClusterIP, NodePort]}
              sessionAffinity: {any: [None, ClientIP]}
              publishNotReadyAddresses: *bool
            - {<<: *service, internalTrafficPolicy: Local, trafficDistribution: {any: [PreferClose, PreferSameNode]}, externalIPs: [192.0.2.1]}
            - {<<: *service, type: ClusterIP, clusterIP!: None, ipFamilyPolicy: {any: [SingleStack, PreferDualStack]}, ipFamilies: [IPv4]}
            - <<: *service
              type!: LoadBalancer
              externalTrafficPolicy: {any: [Local, Cluster]}
              allocateLoadBalancerNodePorts: *bool
              loadBalancerClass: example.com/x
              loadBalancerSourceRanges: [10.1.0.0/16]
            - {type!: ExternalName, externalName!: {any: [x.example.com, y.example.com.]}}
        status: {conditions: *standard-conditions, loadBalancer: *balancer}
  - kind: Endpoints
    plural: endpoints
    versions:
      v1:
        subsets:
          - addresses!: [{ip!: 192.0.2.1, hostname: *xy}, {ip!: 192.0.2.2, nodeName: *xy}]
            notReadyAddresses: [{ip!: 192.0.2.3}]
            ports: [{name!: x, port!: 80}, {name!: y, port!: 53, protocol: UDP}]
  - kind: EndpointSlice
    plural: endpointslices
    versions:
      discovery.k8s.io/v1:
        addressType!: IPv4
        ports: [{name!: x, port: 80}, {port!: 53, protocol: UDP}]
        endpoints!:
          - {addresses!: [192.0.2.1, 192.0.2.2], conditions: {ready: *bool}}
          - {addresses!: [192.0.2.3], nodeName: *xy, hints: {forZones: [{name!: *xy}]}}
  - kind: Pod
    plural: pods
    annotations: *pod-annotations
    weight: 8
    subresources: [status, status, resize, ephemeralcontainers]
    policies: [LimitRange, LimitRange, ResourceQuota, ResourceQuota, Namespace, PodDisruptionBudget, PodDisruptionBudget]
    selectors: {v1: status.phase=Pending}
    needs:
      - [serviceaccounts, {apiVersion: v1, kind: ServiceAccount, metadata: {name: default, namespace: "@namespace@"}}]
      - - serviceaccounts
        - apiVersion: v1
          kind: ServiceAccount
          metadata: {name: robot, namespace: "@namespace@", annotations: {kubernetes.io/enforce-mountable-secrets: "true"}}
          secrets: [{name: x}]
          imagePullSecrets: [{name: z}]
      - [nodes, {apiVersion: v1, kind: Node, metadata: {name: node, labels: {kubernetes.io/os: linux, topology.kubernetes.io/zone: x}}}]
      - [priorityclasses, {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: high}, value: 10}]
      - - runtimeclasses
        - apiVersion: node.k8s.io/v1
          kind: RuntimeClass
          metadata: {name: slim}
          handler: slim
          overhead: {podFixed: {memory: 8Mi}}
          scheduling: {nodeSelector: {zone: x}, tolerations: [{key: slim, operator: Exists}]}
    ready:
      phase!: Running
      conditions!: [{type!: Ready, status!: {any: ["True", "True", "False"]}}]
      containerStatuses!: [{<<: *container-status, resources!: *resources, state!: {running!: {startedAt!: *time}}}]
    actions:
      binding: {apiVersion!: v1, kind!: Binding, metadata!: {annotations: *map, labels: *map}, target!: {kind: Node, name!: node}}
      eviction: {apiVersion!: policy/v1, kind!: Eviction, deleteOptions: {gracePeriodSeconds: *small}}
    versions:
      v1:
        spec!:
          any:
            - &sized
              <<: *pod
              containers!: *containers
              initContainers: [{name!: init, image!: "i:1", restartPolicy: Always, resources: *resources}]
              resources: {any: [{}, {requests!: {memory!: 128Mi}, limits: {memory!: 256Mi}}]}
              tolerations: *tolerations
              serviceAccountName: default
              nodeName: node
            - *sized
            - {<<: [*pod, *scheduled]}
            - {<<: [*pod, *secured], nodeName: node}
            - {<<: [*pod, *mounted], nodeName: node, serviceAccountName: robot, restartPolicy: {any: [Never, OnFailure]}}
        status:
          phase: {any: [Pending, Running, Running, Succeeded]}
          conditions: [{type!: Ready, status!: *truth, reason: *xy}, {type!: Q, status!: *truth}]
          message: *xy
          podIP: 192.0.2.1
          podIPs: [{ip!: {any: [192.0.2.1, 192.0.2.2]}}]
          containerStatuses: [*container-status]
    bodies:
      resize: {spec!: {containers!: [{name!: main, resources!: *resources}, {name!: side, resources!: *resources}]}}
      ephemeralcontainers: {spec!: {ephemeralContainers!: [{name!: x, image!: "i:1", env: *env}, {name!: y, image!: i, targetContainerName: main}]}}
  - kind: PodTemplate
    plural: podtemplates
    annotations: *pod-annotations
    versions:
      v1: {template!: *template}
  - kind: PersistentVolumeClaim
    plural: persistentvolumeclaims
    annotations: {volume.beta.kubernetes.io/storage-class: [x, y]}
    weight: 3
    subresources: [status]
    policies: [LimitRange, ResourceQuota]
    ready: {phase!: Bound, capacity!: {storage!: 1Gi}}
    needs:
      - - storageclasses
        - apiVersion: storage.k8s.io/v1
          kind: StorageClass
          metadata: {name: growing, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
          provisioner: x
          allowVolumeExpansion: true
    versions:
      v1:
        spec!:
          any:
            - {<<: *claim, volumeName: x}
            - {<<: *claim, storageClassName: {any: ["", x]}, volumeAttributesClassName: *xy, volumeMode: Block}
            - {<<: *claim, dataSource: &source {kind!: PersistentVolumeClaim, name!: x}, dataSourceRef: *source}
        status:
          phase: {any: [Pending, Bound, Bound]}
          capacity: {storage: 1Gi}
          allocatedResources: {storage: {any: [1Gi, 5Gi]}}
          conditions: *conditions
  - kind: PersistentVolume
    plural: persistentvolumes
    annotations: {volume.beta.kubernetes.io/storage-class: [x, y], volume.beta.kubernetes.io/mount-options: [ro]}
    is_global: true
    subresources: [status]
    versions:
      v1:
        spec!:
          capacity!: {storage!: {any: [1Gi, 5Gi]}}
          accessModes!: [ReadWriteOnce, ReadOnlyMany]
          csi!: {driver!: x, volumeHandle!: x, controllerExpandSecretRef: {name!: x, namespace!: x}}
          persistentVolumeReclaimPolicy: {any: [Delete, Recycle]}
          claimRef: {name!: *xy, namespace: x}
          mountOptions: [x, y]
          nodeAffinity: {required!: *zones}
        status: {phase: {any: [Available, Bound]}, message: *xy, lastPhaseTransitionTime: *time}
  - kind: Namespace
    plural: namespaces
    is_global: true
    weight: 2
    subresources: [status, finalize]
    versions:
      v1:
        spec: {finalizers: [kubernetes, example.com/p]}
        status: {phase: {any: [Active, Active, Terminating]}, conditions: *conditions}
  - kind: Node
    plural: nodes
    annotations: {scheduler.alpha.kubernetes.io/taints: ["[]", x], scheduler.alpha.kubernetes.io/preferAvoidPods: ["{}", x]}
    is_global: true
    weight: 2
    subresources: [status]
    versions:
      v1:
        spec: {unschedulable: *bool, podCIDR: 10.1.0.0/24, providerID: *xy, taints: [*taint]}
        status:
          capacity: *amounts
          allocatable: *amounts
          conditions: *conditions
          addresses: [{type!: InternalIP, address!: 192.0.2.1}, {type!: Hostname, address!: *xy}]
          nodeInfo: {kubeletVersion: *xy}
          images: [{names!: [x, y], sizeBytes: *small}]
  - kind: Event
    plural: events
    weight: 2
    selectors: {v1: reason=x, events.k8s.io/v1: regarding.name=x}
    versions:
      v1:
        involvedObject!: &regarding {kind!: Pod, name!: *xy, namespace!: "@namespace@"}
        reason: *xy
        message: *xy
        count: *small
        source: {component: *xy}
        lastTimestamp: *time
        type: Normal
      events.k8s.io/v1:
        regarding!: *regarding
        eventTime!: "2002-02-02T00:00:00.000001Z"
        reportingController!: example.com/x
        reportingInstance!: x
        action!: x
        reason!: x
        type!: Normal
        note: x
        series: {count!: {any: [2, 3]}, lastObservedTime!: *micro}
  - kind: Lease
    plural: leases
    versions:
      coordination.k8s.io/v1: {spec: {holderIdentity: *xy, leaseDurationSeconds: *some, renewTime: *micro, leaseTransitions: *small}}
  - kind: LimitRange
    plural: limitranges
    versions:
      v1:
        spec!:
          limits!:
            - {type!: Container, max: {cpu!: {any: [300m, "2"]}}, min: {memory!: 20Mi}, defaultRequest: {cpu!: 100m}}
            - {type!: Pod, max!: {memory!: {any: [48Mi, 1Gi]}}, maxLimitRequestRatio: {cpu!: "2"}}
            - {type!: PersistentVolumeClaim, max!: {storage!: {any: [2Gi, 10Gi]}}}
  - kind: ResourceQuota
    plural: resourcequotas
    subresources: [status]
    versions:
      v1:
        spec!:
          any:
            - hard!: {pods!: {any: ["0", "1", "5"]}}
              scopes!: {any: [[BestEffort], [NotBestEffort], [Terminating], [NotTerminating], [CrossNamespacePodAffinity]]}
            - hard!: {pods!: {any: ["0", "1"]}}
              scopeSelector!: {matchExpressions!: [{scopeName!: PriorityClass, operator!: {any: [In, NotIn]}, values!: [high]}]}
            - &hard
              hard!:
                pods!: "5"
                requests.memory: {any: [24Mi, 1Gi]}
                requests.storage: {any: [2Gi, 20Gi]}
                configmaps: {any: ["0", "1"]}
                services.nodeports: {any: ["0", "1"]}
            - *hard
            - hard!:
                count/pods!: "1"
                limits.cpu: {any: [500m, "4"]}
                growing.storageclass.storage.k8s.io/requests.storage: 2Gi
                services.loadbalancers: {any: ["0", "1"]}
                x.deviceclass.resource.k8s.io/devices: {any: ["1", "40"]}
        status: {hard: {pods: {any: ["1", "5"]}}, used: {pods: {any: ["0", "1"]}}}
  - kind: ReplicationController
    plural: replicationcontrollers
    subresources: [status, scale]
    versions:
      v1:
        spec!: {selector: {app!: x}, template!: *template, replicas: *small, minReadySeconds: *small}
        status: &replicas {replicas: *small, observedGeneration: *small, conditions: *conditions}
  - kind: ReplicaSet
    plural: replicasets
    subresources: [status, scale]
    versions:
      apps/v1: {spec!: &workload {selector!: *selector, template!: *template, replicas: *small, minReadySeconds: *small}, status: *replicas}
  - kind: Deployment
    plural: deployments
    annotations: *pod-annotations
    weight: 3
    subresources: [status, scale]
    policies: [Namespace]
    versions:
      apps/v1:
        spec!:
          <<: *workload
          paused: *bool
          strategy: {any: [{type!: Recreate}, {type: RollingUpdate, rollingUpdate: {maxSurge: {any: [1, 50%]}}}]}
        status: *replicas
  - kind: StatefulSet
    plural: statefulsets
    weight: 2
    subresources: [status, scale]
    versions:
      apps/v1:
        spec!:
          <<: *workload
          updateStrategy: {any: [{type!: OnDelete}, {type: RollingUpdate, rollingUpdate: {partition: *small, maxUnavailable: *some}}]}
          persistentVolumeClaimRetentionPolicy: {whenDeleted: {any: [Retain, Delete]}}
          ordinals: {start: *small}
          volumeClaimTemplates: [{metadata!: {name!: data}, spec!: *claim}]
        status: {<<: *replicas, currentRevision: *xy, collisionCount: *small}
  - kind: DaemonSet
    plural: daemonsets
    annotations: {deprecated.daemonset.template.generation: ["1", "5"]}
    subresources: [status]
    versions:
      apps/v1:
        spec!:
          selector!: *selector
          template!: *template
          updateStrategy: {any: [{type!: OnDelete}, {rollingUpdate!: {maxSurge!: 1, maxUnavailable!: 0}}, {rollingUpdate!: {maxUnavailable!: 50%}}]}
        status: {numberReady: *small, collisionCount: *small, conditions: *conditions}
  - kind: ControllerRevision
    plural: controllerrevisions
    versions:
      apps/v1: {revision!: *some, data!: {p!: x, q: 1}}
  - kind: Job
    plural: jobs
    weight: 3
    subresources: [status]
    versions:
      batch/v1:
        spec!: *job
        status:
          active: *small
          failed: *small
          startTime: *time
          uncountedTerminatedPods: {failed: [x, y]}
          conditions: [{type!: P, status!: *truth}, {type!: {any: [Suspended, FailureTarget, SuccessCriteriaMet]}, status!: *truth}]
  - kind: CronJob
    plural: cronjobs
    subresources: [status]
    versions:
      batch/v1:
        spec!: {schedule!: {any: ["0 * * * *", "@daily"]}, timeZone: Etc/UTC, suspend: *bool, jobTemplate!: {spec!: *job}}
        status: {lastScheduleTime: *time, active: [{name!: *xy}]}
  - kind: HorizontalPodAutoscaler
    plural: horizontalpodautoscalers
    weight: 2
    subresources: [status]
    versions:
      autoscaling/v1:
        spec!: {scaleTargetRef!: *target, minReplicas: *some, maxReplicas!: {any: [3, 4]}, targetCPUUtilizationPercentage: {any: [50, 60]}}
        status: {currentReplicas: *small, desiredReplicas: *small}
      autoscaling/v2:
        spec!:
          scaleTargetRef!: *target
          minReplicas: *some
          maxReplicas!: {any: [3, 4]}
          metrics: [{type!: Resource, resource!: {name!: cpu, target!: {type!: Utilization, averageUtilization!: {any: [50, 60]}}}}]
          behavior: {scaleDown!: {stabilizationWindowSeconds!: *small}, scaleUp: {policies: [{type!: Pods, value!: *some, periodSeconds!: 15}]}}
        status: {currentReplicas: *small, desiredReplicas: *small, conditions: *conditions}
  - kind: PodDisruptionBudget
    plural: poddisruptionbudgets
    subresources: [status]
    versions:
      policy/v1:
        spec!: {selector!: {any: [{}, {}, {matchLabels!: {tier!: *xy}}]}, minAvailable!: {any: [1, 50%]}, unhealthyPodEvictionPolicy: AlwaysAllow}
        status: {observedGeneration!: 9, disruptionsAllowed!: *small, currentHealthy: *small, desiredHealthy: *small, conditions: *standard-conditions}
  - kind: NetworkPolicy
    plural: networkpolicies
    versions:
      networking.k8s.io/v1:
        spec!:
          podSelector: *labels
          ingress: [{from: *peers, ports: [{port: {any: [80, http]}}, {port!: 80, endPort!: 90}]}]
          egress: [{to: *peers}]
          policyTypes: [Ingress, Egress]
  - kind: Ingress
    plural: ingresses
    annotations: {kubernetes.io/ingress.class: [x, y]}
    subresources: [status]
    needs:
      - - ingressclasses
        - apiVersion: networking.k8s.io/v1
          kind: IngressClass
          metadata: {name: usual, annotations: {ingressclass.kubernetes.io/is-default-class: "true"}}
          spec: {controller: example.com/x}
    versions:
      networking.k8s.io/v1:
        spec!:
          ingressClassName: *xy
          defaultBackend: *backend
          tls: [{hosts: [x.example.com], secretName: *xy}]
          rules!: [{host: "*.example.com", http!: {paths!: [{path!: /x, pathType!: {any: [Prefix, Exact]}, backend!: *backend}]}}]
        status: {loadBalancer: *balancer}
  - kind: IngressClass
    plural: ingressclasses
    is_global: true
    versions:
      networking.k8s.io/v1: {spec!: {controller!: example.com/x, parameters: {kind!: *xy, name!: *xy}}}
  - kind: Role
    plural: roles
    versions:
      rbac.authorization.k8s.io/v1: {rules: *rules}
  - kind: RoleBinding
    plural: rolebindings
    versions:
      rbac.authorization.k8s.io/v1: {roleRef!: {kind!: Role, name!: {any: [x, x, x, y]}}, subjects: *subjects}
  - kind: ClusterRole
    plural: clusterroles
    is_global: true
    versions:
      rbac.authorization.k8s.io/v1: {rules: *rules, aggregationRule: {clusterRoleSelectors!: [*labels]}}
  - kind: ClusterRoleBinding
    plural: clusterrolebindings
    is_global: true
    versions:
      rbac.authorization.k8s.io/v1: {roleRef!: {kind!: ClusterRole, name!: x}, subjects: *subjects}
  - kind: PriorityClass
    plural: priorityclasses
    is_global: true
    versions:
      scheduling.k8s.io/v1: {value!: {any: [1, 1, 1, 2]}, description: *xy, preemptionPolicy: PreemptLowerPriority}
  - kind: RuntimeClass
    plural: runtimeclasses
    is_global: true
    versions:
      node.k8s.io/v1: {handler!: x, overhead: {podFixed: *amounts}, scheduling: {nodeSelector: *map, tolerations: *tolerations}}
  - kind: StorageClass
    plural: storageclasses
    is_global: true
    versions:
      storage.k8s.io/v1:
        provisioner!: x
        parameters: {p!: x}
        mountOptions: [x, y]
        allowVolumeExpansion: *bool
        allowedTopologies: [{matchLabelExpressions!: [{key!: zone, values!: [x, y]}]}]
  - kind: VolumeAttributesClass
    plural: volumeattributesclasses
    is_global: true
    versions:
      storage.k8s.io/v1: {driverName!: x, parameters!: {p!: x, q: x}}
  - kind: VolumeAttachment
    plural: volumeattachments
    is_global: true
    subresources: [status]
    versions:
      storage.k8s.io/v1:
        spec!: {attacher!: x, nodeName!: x, source!: {persistentVolumeName!: x}}
        status: {attached: *bool, attachmentMetadata: *map, attachError: {message!: *xy, time: *time}}
  - kind: CSIDriver
    plural: csidrivers
    is_global: true
    versions:
      storage.k8s.io/v1:
        spec!: {attachRequired: true, podInfoOnMount: *bool, fsGroupPolicy: File, tokenRequests: [{audience!: *xy}], volumeLifecycleModes: [Persistent]}
  - kind: CSINode
    plural: csinodes
    is_global: true
    versions:
      storage.k8s.io/v1:
        spec!: {drivers!: [{name!: x, nodeID!: x, topologyKeys: [zone]}, {name!: y, nodeID!: *xy, allocatable: {count!: *small}}]}
  - kind: CSIStorageCapacity
    plural: csistoragecapacities
    versions:
      storage.k8s.io/v1: {storageClassName!: x, capacity: {any: [1Gi, 5Gi]}, nodeTopology: *selector}
  - kind: CertificateSigningRequest
    plural: certificatesigningrequests
    is_global: true
    weight: 2
    subresources: [status, approval]
    versions:
      certificates.k8s.io/v1:
        spec!:
          request!: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHTE1EOENBUUF3RERFS01BZ0dBMVVFQXd3QmVEQXFNQVVHQXl0bGNBTWhBUFBzY0dPR1lwTnl6dnhKYm5aSwpNQW5JMG5pVis4d2kxTW96U29XVGpkQ3pvQUF3QlFZREsyVndBMEVBN0RiYy9TZXdjV2JOV3BDdzd6WmVpOGtMCkFxT05hUzY2MXVrbFdTRGtsZjVUREtlK3RJNis3SE5xS1IyekVvK0FTQ2ZiMDVPUlhXblRzTnhETW1GdEJRPT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==
          signerName!: {any: [example.com/x, kubernetes.io/kube-apiserver-client]}
          usages!: [client auth, digital signature]
          expirationSeconds: 600
          username: x
        status:
          conditions:
            - {type!: {any: [Approved, Approved, Denied]}, status!: "True", reason: *xy, lastUpdateTime: *time}
            - {type!: {any: [Failed, P]}, status!: "True"}
  - kind: DeviceClass
    plural: deviceclasses
    is_global: true
    versions:
      resource.k8s.io/v1: {spec!: {selectors: *device-selectors, config: [{opaque!: *opaque}], extendedResourceName: example.com/x}}
  - kind: ResourceClaim
    plural: resourceclaims
    policies: [ResourceQuota]
    subresources: [status]
    versions:
      resource.k8s.io/v1:
        spec!: *devices
        status:
          allocation!: {devices!: {results!: [&device {request!: r, driver!: x.example.com, pool!: x, device!: x}]}, nodeSelector: *zones}
          reservedFor: [{resource!: pods, name!: x, uid!: u1}, {resource!: pods, name!: *xy, uid!: u2}]
          devices: [{driver!: x.example.com, pool!: x, device!: x, conditions: *standard-conditions, data: {p!: *xy}}]
  - kind: ResourceClaimTemplate
    plural: resourceclaimtemplates
    versions:
      resource.k8s.io/v1: {spec!: {metadata: {labels: *map}, spec!: *devices}}
  - kind: ResourceSlice
    plural: resourceslices
    is_global: true
    versions:
      resource.k8s.io/v1:
        spec!:
          driver!: x.example.com
          nodeName!: x
          pool!: {name!: x, generation!: *some, resourceSliceCount!: 1}
          devices:
            - {name!: x, attributes: {p: {int!: *small}, q: {string!: *xy}}, capacity: {memory!: {value!: 1Gi}}}
            - {name!: y, taints: [*taint]}
  - kind: DeviceTaintRule
    plural: devicetaintrules
    is_global: true
    subresources: [status]
    versions:
      resource.k8s.io/v1: {spec!: {deviceSelector: {pool: *xy}, taint!: *taint}, status: {conditions: *standard-conditions}}
  - kind: ValidatingWebhookConfiguration
    plural: validatingwebhookconfigurations
    is_global: true
    versions:
      admissionregistration.k8s.io/v1: {webhooks: [*webhook, {<<: *webhook, name!: y.example.com}]}
  - kind: MutatingWebhookConfiguration
    plural: mutatingwebhookconfigurations
    is_global: true
    versions:
      admissionregistration.k8s.io/v1: {webhooks: [*webhook, {<<: *webhook, name!: y.example.com, reinvocationPolicy: IfNeeded}]}
  - kind: ValidatingAdmissionPolicy
    plural: validatingadmissionpolicies
    is_global: true
    subresources: [status]
    versions:
      admissionregistration.k8s.io/v1:
        spec!: {<<: *policy, validations!: [{expression!: *expression, message: *xy}], auditAnnotations: [{key!: x, valueExpression!: "'x'"}]}
        status: {observedGeneration: *small, conditions: *standard-conditions}
  - kind: ValidatingAdmissionPolicyBinding
    plural: validatingadmissionpolicybindings
    is_global: true
    versions:
      admissionregistration.k8s.io/v1: {spec!: {<<: *binding, validationActions!: [Warn, Audit]}}
  - kind: MutatingAdmissionPolicy
    plural: mutatingadmissionpolicies
    is_global: true
    versions:
      admissionregistration.k8s.io/v1:
        spec!:
          <<: *policy
          reinvocationPolicy!: {any: [Never, IfNeeded]}
          mutations!:
            - {patchType!: ApplyConfiguration, applyConfiguration!: {expression!: "Object{}"}}
            - {patchType!: JSONPatch, jsonPatch!: {expression!: '[JSONPatch{op: "remove", path: "/x"}]'}}
  - kind: MutatingAdmissionPolicyBinding
    plural: mutatingadmissionpolicybindings
    is_global: true
    versions:
      admissionregistration.k8s.io/v1: {spec!: *binding}
  - kind: ClusterTrustBundle
    plural: clustertrustbundles
    is_global: true
    versions:
      certificates.k8s.io/v1:
        spec!:
          trustBundle!: &certificate |
            -----BEGIN CERTIFICATE-----
            MIIBLjCB4aADAgECAhQ8X4Y8WSAqOzPMJHaR8PSAmaGaijAFBgMrZXAwDDEKMAgG
            A1UEAwwBeDAgFw0yNzAxMDExNDAxNDBaGA8yMTI2MTIwODE0MDE0MFowDDEKMAgG
            A1UEAwwBeDAqMAUGAytlcAMhACeBroRBcbRSMj5bCHrJt51Xiq/cup4l7PSa+OWm
            Simdo1MwUTAdBgNVHQ4EFgQUr0tv3P8AZDsMQY8CVX4l9g2NF2kwHwYDVR0jBBgw
            FoAUr0tv3P8AZDsMQY8CVX4l9g2NF2kwDwYDVR0TAQH/BAUwAwEB/zAFBgMrZXAD
            QQDVgZXZQo3IcIx2XNodd1cm/KZqnEgl74aKyBVF44rltPZUfvAmB0bqR9i5mNG+
            1ngVTkyY32HMzWcUGk9RXjkA
            -----END CERTIFICATE-----
  - kind: PodCertificateRequest
    plural: podcertificaterequests
    subresources: [status]
    selectors: {certificates.k8s.io/v1: spec.podName=x}
    versions:
      certificates.k8s.io/v1:
        spec!:
          signerName!: example.com/x
          podName!: {any: [x, x, x, y]}
          podUID!: u1
          serviceAccountName!: x
          serviceAccountUID!: u2
          nodeName!: x
          nodeUID!: u3
          maxExpirationSeconds: 86400
          stubPKCS10Request!: MIGLMD8CAQAwDDEKMAgGA1UEAwwBeDAqMAUGAytlcAMhAPPscGOGYpNyzvxJbnZKMAnI0niV+8wi1MozSoWTjdCzoAAwBQYDK2VwA0EA7Dbc/SewcWbNWpCw7zZei8kLAqONaS661uklWSDklf5TDKe+tI6+7HNqKR2zEo+ASCfb05ORXWnTsNxDMmFtBQ==
          unverifiedUserAnnotations: {example.com/p: x}
        status:
          any:
            - conditions: [{<<: *condition, type!: {any: [Denied, Failed, P]}}]
            - {conditions: [{<<: *condition, type!: Issued}], certificateChain: *certificate, notBefore: *time, notAfter: *time}
  - kind: StorageVersionMigration
    plural: storageversionmigrations
    is_global: true
    subresources: [status]
    versions:
      storagemigration.k8s.io/v1:
        spec!: {resource!: {group!: example.com, resource!: {any: [x, x, x, y]}}}
        status:
          resourceVersion: {any: ["1", "2"]}
          conditions: [{<<: *condition, type!: Running}, {<<: *condition, type!: {any: [Succeeded, Failed]}}]
  # Priority levels do not limit the administrator who runs the programs.
  - kind: PriorityLevelConfiguration
    plural: prioritylevelconfigurations
    is_global: true
    subresources: [status]
    versions:
      flowcontrol.apiserver.k8s.io/v1:
        spec!:
          type!: Limited
          limited!:
            nominalConcurrencyShares: *small
            lendablePercent: *small
            limitResponse!: {any: [{type!: Reject}, {type!: Queue, queuing!: {queues: 8, handSize: *some, queueLengthLimit: *some}}]}
        status: {conditions: *conditions}
  - &flow-schema
    kind: FlowSchema
    plural: flowschemas
    is_global: true
    dry_name: x
    versions:
      flowcontrol.apiserver.k8s.io/v1:
        spec!:
          priorityLevelConfiguration!: {name!: x}
          matchingPrecedence: {any: [0, 2]}
          distinguisherMethod: {type!: {any: [ByUser, ByNamespace]}}
          rules:
            - subjects!: [{kind!: User, user!: {name!: x}}, {kind!: ServiceAccount, serviceAccount!: {namespace!: x, name!: "*"}}]
              resourceRules!: [{verbs!: [get, list], apiGroups!: ["", apps], resources!: [pods], clusterScope: *bool, namespaces!: [x, y]}]
            - {subjects!: [{kind!: Group, group!: {name!: x}}], nonResourceRules!: [{verbs!: ["*"], nonResourceURLs!: [/x, /y/*]}]}
        status: {conditions: *conditions}
  - <<: *flow-schema
    dry_name: stored
    settled: [/status/conditions/0/type, Dangling]
    subresources: [status]
    needs:
      - - flowschemas
        - {apiVersion: flowcontrol.apiserver.k8s.io/v1, kind: FlowSchema, metadata: {name: stored}, spec: {priorityLevelConfiguration: {name: x}}}
  - &api-service
    kind: APIService
    plural: apiservices
    is_global: true
    dry_name: v1.dry.example.com
    versions:
      apiregistration.k8s.io/v1:
        spec!: &api-service-spec
          group!: dry.example.com
          version!: v1
          groupPriorityMinimum!: *some
          versionPriority!: *some
          service: {namespace!: x, name!: x, port: 8443}
          insecureSkipTLSVerify: *rarely
  - <<: *api-service
    dry_name: v1.api.example.com
    subresources: [status]
    versions:
      apiregistration.k8s.io/v1: {spec!: {<<: *api-service-spec, group!: api.example.com}, status: {conditions: *conditions}}
    needs:
      - - apiservices
        - apiVersion: apiregistration.k8s.io/v1
          kind: APIService
          metadata: {name: v1.api.example.com}
          spec: {group: api.example.com, version: v1, groupPriorityMinimum: 1, versionPriority: 1}
  - &ip-address
    kind: IPAddress
    plural: ipaddresses
    is_global: true
    dry_name: 192.0.2.1
    versions:
      networking.k8s.io/v1: {spec!: {parentRef!: {group: example.com, resource!: x, namespace: x, name!: x}}}
  - <<: *ip-address
    dry_name: 192.0.2.2
    needs:
      - - ipaddresses
        - {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 192.0.2.2}, spec: {parentRef: {resource: x, name: x}}}
  - kind: ServiceCIDR
    plural: servicecidrs
    is_global: true
    dry_name: x
    versions:
      networking.k8s.io/v1: {spec!: {cidrs!: [{any: [10.1.0.0/16, 10.1.0.1/16]}, "2001:db8::/112"]}, status: {conditions: *standard-conditions}}
  - &definition
    kind: CustomResourceDefinition
    plural: customresourcedefinitions
    is_global: true
    weight: 3
    dry_name: things.dry.example.com
    versions:
      apiextensions.k8s.io/v1:
        spec!: &definition-spec
          group!: dry.example.com
          scope!: {any: [Namespaced, Cluster]}
          names!: {plural!: things, kind!: Thing, shortNames: [x, y], categories: [all]}
          conversion:
            any:
              - {strategy!: None}
              - strategy!: Webhook
                webhook!:
                  conversionReviewVersions!: [v1]
                  clientConfig!: {service!: {namespace!: x, name!: x, path: /x}, caBundle: {any: ["${ca}", eA==]}}
          versions!:
            all:
              - name!: v2
                served!: *bool
                storage!: false
                deprecated: *bool
                schema!: {openAPIV3Schema!: {type!: object, title!: second, minProperties: 1}}
              - name!: v1
                served!: true
                storage!: true
                subresources: {status: {}, scale: {specReplicasPath!: .spec.count, statusReplicasPath!: .status.count}}
                additionalPrinterColumns: [{name!: x, type!: string, jsonPath!: .spec.text, priority: *small}]
                selectableFields: [{jsonPath!: .spec.text}]
                schema!:
                  openAPIV3Schema!:
                    type!: object
                    properties!:
                      metadata: {type!: object, properties: {name!: {type!: string, maxLength: 9}}}
                      spec!:
                        type!: object
                        required: [text]
                        x-kubernetes-validations: [{rule!: "self.text != 'z'", message: x, fieldPath: .text, reason: FieldValueForbidden}]
                        properties!:
                          text!: {type!: string, default: x, enum: {all: [x, y]}, pattern: "^.$", nullable: *bool}
                          count: {type!: integer, format: int32, minimum: 0, default: 1, not: {enum!: [2]}}
                          port: {x-kubernetes-int-or-string!: true, anyOf: {all: [{type!: integer}, {type!: string}]}}
                          map: {type!: object, additionalProperties!: {type!: string}, x-kubernetes-map-type: atomic}
                          raw: {type!: object, x-kubernetes-preserve-unknown-fields!: true, x-kubernetes-embedded-resource: *bool}
                          list:
                            type!: array
                            maxItems: *some
                            x-kubernetes-list-type!: map
                            x-kubernetes-list-map-keys!: [key]
                            items!: {type!: object, required!: [key], properties!: {key!: {type!: string}}}
  - <<: *definition
    dry_name: things.stored.example.com
    settled: [/status/conditions/1/status, "True"]
    subresources: [status]
    versions:
      apiextensions.k8s.io/v1:
        spec!: {<<: *definition-spec, group!: stored.example.com, scope!: {any: [Namespaced, Namespaced, Namespaced, Cluster]}}
        status: {acceptedNames: {plural!: things, kind!: Thing}, storedVersions: [v1, v2], conditions: *conditions}
    needs:
      - - customresourcedefinitions
        - apiVersion: apiextensions.k8s.io/v1
          kind: CustomResourceDefinition
          metadata: {name: things.stored.example.com}
          spec:
            group: stored.example.com
            scope: Namespaced
            names: {plural: things, kind: Thing}
            versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]

# The labels of the policy `Namespace`.
security:
  pod-security.kubernetes.io/enforce: {any: [privileged, baseline, baseline, restricted]}
  pod-security.kubernetes.io/warn: {any: [baseline, restricted]}
