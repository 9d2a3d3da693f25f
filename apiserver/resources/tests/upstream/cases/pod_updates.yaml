# Changes of pods, also through their subresources.
pods.v1:
  a:
  - by: [update, status]
    old: {/spec/nodeName: n1}
    each: &annotations
      /metadata/annotations: [{a: b}, {kubernetes.io/config.mirror: x}, {kubernetes.io/config.mirror: z}, {container.apparmor.security.beta.kubernetes.io/c: unconfined},
        {controller.kubernetes.io/pod-deletion-cost: x}, {kubernetes.io/config.mirror: x, container.apparmor.security.beta.kubernetes.io/c: unconfined}]
  - by: [update, status]
    old: {/spec/nodeName: n1, /metadata/annotations: {kubernetes.io/config.mirror: x, container.apparmor.security.beta.kubernetes.io/c: unconfined}}
    each: *annotations
  - by: [update]
    under: /spec
    old: {activeDeadlineSeconds: 10, tolerations: [{key: a, effect: NoExecute, tolerationSeconds: 5}]}
    each:
      activeDeadlineSeconds: [9, 11, 0, -1, null]
      tolerations: [[{key: b}, {key: a, effect: NoExecute}], [{key: a, effect: NoExecute, operator: Equal}], null]
      containers/0/image: ["", " a"]
      schedulingGates: [[{name: a}]]
      terminationGracePeriodSeconds: [-1]

  # The placement of a pod that gates hold back
  - by: [update]
    under: /spec
    old: {schedulingGates: [{name: a}, {name: b}]}
    each:
      schedulingGates: [null, [{name: b}]]
      nodeSelector: [{a: b}]
      affinity: [{}, {podAffinity: {}}, {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{}]}}}]
      nodeName: [n1]
  - by: [update]
    under: /spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms
    old:
      /spec/schedulingGates: [{name: a}]
      /spec/nodeSelector: {a: b}
      "": [{matchExpressions: [{key: a, operator: Exists}]}, {}]
    each:
      /spec/nodeSelector: [null, {a: c}, {a: b, c: d}]
      /spec/affinity: [null, {}]
      /spec/affinity/podAntiAffinity: [{}]
      /spec/affinity/nodeAffinity/preferredDuringSchedulingIgnoredDuringExecution: [[{weight: 1, preference: {}}]]
      0/matchExpressions: [null, [{key: a, operator: Exists}, {key: b, operator: Exists}], [{key: b, operator: Exists}, {key: a, operator: Exists}]]
      0/matchFields: [[{key: metadata.name, operator: In, values: [a]}]]
      "1": [null, {matchExpressions: [{key: a, operator: Exists}]}]

  # Ephemeral containers
  - by: [ephemeralcontainers]
    under: /spec/ephemeralContainers
    old: {/spec/volumes: [{name: v, emptyDir: {}}]}
    with: {"": [{name: e, image: e}]}
    each:
      0/name: [c]
      0/image: ["e "]
      0/targetContainerName: [c, e]
      0/ports: [[{containerPort: 1}]]
      0/lifecycle: [{preStop: {exec: {command: [a]}}}]
      0/resources: [{}, {limits: {cpu: "1"}}]
      0/securityContext/seccompProfile: [{type: Localhost, localhostProfile: /a}]
      0/volumeMounts: [[{name: v, mountPath: /v, subPath: a}], [{name: v, mountPath: /v, subPathExpr: a}], [{name: v, mountPath: /v, mountPropagation: Bidirectional}]]
  - by: [ephemeralcontainers]
    under: /spec/ephemeralContainers
    old: {"": [{name: e, image: e}]}
    each: {"": [null], 0/image: [f]}
  - by: [ephemeralcontainers, resize]
    old: {/spec/nodeName: n1, /metadata/annotations: {kubernetes.io/config.mirror: x}}
    with: {}

  # Resizing
  - {by: [resize], old: {/spec/os: {name: windows}}, with: {}}
  - {by: [resize], with: {}}
  - by: [resize]
    old: {/status: {qosClass: BestEffort}}
    each: {/spec/containers/0/resources: [{requests: {cpu: "1"}}]}
  - by: [resize]
    under: /spec
    old:
      /status: {qosClass: Burstable}
      containers/0/resources: &some {requests: {cpu: "1", ephemeral-storage: "1"}, limits: {cpu: "2"}}
      initContainers: [{name: i, image: i, resources: *some}]
    each:
      containers/0/resources/requests: [{cpu: "2", ephemeral-storage: "1"}, {cpu: "1", ephemeral-storage: "2"}, {cpu: "1"}]
      containers/0/resources/limits: [null]
      containers: [{times: 2, item: {name: c#, image: i}}]
      containers/0/name: [d]
      containers/0/resizePolicy: [[{resourceName: cpu, restartPolicy: RestartContainer}]]
      initContainers/0/resources/requests: [{cpu: "2", ephemeral-storage: "1"}, {cpu: "1", ephemeral-storage: "2"}]
      initContainers/0/name: [j]
      initContainers: [null]
      resources: [{limits: {cpu: "3"}}]
  - by: [resize]
    under: /spec/resources
    old: {/status: {qosClass: Burstable}, "": {requests: {cpu: "1", hugepages-2Mi: 2Mi}, limits: {cpu: "2", memory: 1Gi, hugepages-2Mi: 2Mi}}}
    each:
      "": [null, {requests: {memory: 1Gi}}, {requests: {cpu: "1", hugepages-2Mi: 4Mi}, limits: {cpu: "2", memory: 1Gi, hugepages-2Mi: 4Mi}}]
      requests/cpu: ["1500m"]
      limits/memory: [null]
  - by: [resize]
    old: {/status: {qosClass: Burstable}, /spec/initContainers: [{name: i, image: i, resources: *some, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]}
    with: {/spec/initContainers/0/resources/requests/cpu: "2"}
  - by: [resize]
    old: {/status: {qosClass: Burstable}, /spec/containers/0/resources: *some}
    with: {/spec/containers: [{name: c, image: web, resources: *some}, {name: d, image: i}], /spec/resources: {}}

  # Status
  - by: [status]
    under: /status
    old:
      /spec/resourceClaims: [{name: a, resourceClaimName: a}]
      /spec/containers/0/resources: {limits: {example.com/a: "1"}, claims: [{name: a, request: r}]}
    each:
      qosClass: [Guaranteed, ""]
      podIPs: [[{ip: 10.1.0.5}, {ip: "fd00::1"}], [{ip: 10.1.0.5}, {ip: 10.1.0.6}]]
      hostIPs: [[{ip: 10.0.0.1}, {ip: 10.0.0.2}]]
      containerStatuses/0/user/linux: [{uid: 4294967295, gid: 2147483647}, {uid: 4294967296, gid: 2147483648, supplementalGroups: [-1]}]
      containerStatuses/0/allocatedResourcesStatus:
      - [{name: example.com/a, resources: [{resourceID: a, health: Healthy, message: <a*1024>}]}, {name: "claim:a/r"}]
      - [{name: "claim:a"}]
      - [{name: example.com/a, resources: [{resourceID: a, health: x, message: ""}, {resourceID: a, health: Unknown, message: <a*1025>}]}]
      ephemeralContainerStatuses: [[{name: e, allocatedResourcesStatus: [{name: a}]}]]
      resourceClaimStatuses: [[{name: a, resourceClaimName: b}], [{name: a}, {name: a}]]
      extendedResourceClaimStatus:
      - {resourceClaimName: x, requestMappings: [{containerName: c, resourceName: example.com/a, requestName: r}]}
      - {resourceClaimName: x, requestMappings: [{containerName: c, resourceName: example.com/b, requestName: r}]}
  - {by: [status], old: {/spec/os: {name: windows}}, with: {/status/containerStatuses/0/user/linux: {uid: 0, gid: 0}}}
  - by: [status]
    old:
      /spec/restartPolicy: OnFailure
      /spec/containers: [{name: c, image: i}, {name: d, image: i}, {name: r, image: i, restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: NotIn, values: [1]}}]}]
      /spec/initContainers: [{name: i, image: i}, {name: s, image: i, restartPolicy: Always}]
      /status:
        qosClass: BestEffort
        containerStatuses: [{name: c, state: &done {terminated: {exitCode: 0}}}, {name: d, state: {terminated: {exitCode: 1}}}, {name: r, state: *done}]
        initContainerStatuses: [{name: i, state: *done}, {name: s, state: *done}]
        ephemeralContainerStatuses: [{name: e, state: *done}]
    under: /status
    each:
      containerStatuses/0/state: &back [{waiting: {}}]
      containerStatuses/1/state: *back
      containerStatuses/2/state: *back
      initContainerStatuses/0/state: *back
      initContainerStatuses/1/state: *back
      ephemeralContainerStatuses/0/state: *back
      containerStatuses: [null]
