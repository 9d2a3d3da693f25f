# Lists with field selectors, on the fields that each kind supports and on some that it does not.
name: Selectors

words:
  in: ["/api/v1/namespaces/@namespace@"]
  metadata: ["Accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"]
  is: ["=", "=", "==", "!="]
  text: [x, x, y, ""]
  truth: ["true", "false", "False", ""]
  number: ["0", "1", "01", ""]
  any: ["metadata.name@is@a", "metadata.namespace@is@@namespace@", "metadata.uid@is@x", "spec.other@is@x", 'metadata.name@is@a%5C,b']
  pod:
    - "@any@"
    - spec.nodeName@is@@text@
    - spec.restartPolicy@is@Never
    - spec.schedulerName@is@@text@
    - spec.serviceAccountName@is@a
    - spec.hostNetwork@is@@truth@
    - status.phase@is@Pending
    - status.podIP@is@@address@
    - status.nominatedNodeName@is@@text@
  address: [192.0.2.1, ""]
  part: [kind, namespace, name, uid, apiVersion, resourceVersion, fieldPath]
  event: ["@any@", "involvedObject.@part@@is@@text@", "involvedObject.@part@@is@@text@", "regarding.@part@@is@@text@", "regarding.@part@@is@@text@",
          "reason@is@@text@", "source@is@@text@", "reportingComponent@is@@text@", "reportingController@is@@text@", "type@is@Normal", "action@is@x"]
  events: ["@in@/events", "/apis/events.k8s.io/v1/namespaces/@namespace@/events"]
  service: ["@any@", "spec.type@is@ClusterIP", "spec.clusterIP@is@None", "spec.clusterIP@is@"]
  others:
    - "@in@/secrets?fieldSelector=type@is@@text@"
    - "@in@/secrets?fieldSelector=type@is@Opaque"
    - "@in@/secrets?fieldSelector=@any@"
    - "@in@/replicationcontrollers?fieldSelector=status.replicas@is@@number@"
    - "/apis/apps/v1/namespaces/@namespace@/@workloads@?fieldSelector=status.@count@@is@@number@"
    - "/apis/batch/v1/namespaces/@namespace@/@jobs@?fieldSelector=status.@count@@is@@number@"
    - "@in@/persistentvolumeclaims?fieldSelector=@short@"
    - "@global@?fieldSelector=metadata.name=@namespace@,@of-global@"
    - "@global@?fieldSelector=metadata.name=@namespace@,@of-global@"
    - "@global@?fieldSelector=metadata.name=@namespace@,@of-global@"
  workloads: [deployments, statefulsets]
  jobs: [jobs, jobs, cronjobs]
  count: [replicas, successful]
  short: ["name@is@a", "status.phase@is@Pending", "@any@"]
  global: [/api/v1/nodes, /api/v1/namespaces, /api/v1/persistentvolumes, /apis/certificates.k8s.io/v1/certificatesigningrequests,
           /apis/certificates.k8s.io/v1/clustertrustbundles, /apis/resource.k8s.io/v1/resourceslices]
  of-global: ["spec.unschedulable@is@@truth@", "status.phase@is@Active", "spec.signerName@is@x", "spec.nodeName@is@@text@", "spec.driver@is@x",
              "spec.pool.name@is@@text@", "metadata.namespace@is@", "name@is@@namespace@"]

parts:
  - &a {name!: a, namespace!: "@namespace@"}
  - &own {name!: "@namespace@"}
  - &xy {any: [x, y]}
  - &containers [{name!: c, image!: i}]
  - &template {metadata!: {labels!: {k!: x}}, spec!: {containers!: *containers}}

needs:
  - [serviceaccounts, {apiVersion!: v1, kind!: ServiceAccount, metadata!: *a}]
  - [secrets, {apiVersion!: v1, kind!: Secret, metadata!: *a, type: *xy}]
  - [nodes, {apiVersion!: v1, kind!: Node, metadata!: *own, spec!: {unschedulable: true}}]
  - [services, {apiVersion!: v1, kind!: Service, metadata!: *a, spec!: {any: [{clusterIP!: None}, {type!: ExternalName, externalName!: x}]}}]
  - [replicationcontrollers, {apiVersion!: v1, kind!: ReplicationController, metadata!: *a, spec!: {template!: *template}}]
  - [jobs, {apiVersion!: batch/v1, kind!: Job, metadata!: *a, spec!: {template!: {spec!: {containers!: *containers, restartPolicy!: Never}}}}]
  - - resourceslices
    - {apiVersion!: resource.k8s.io/v1, kind!: ResourceSlice, metadata!: *own, spec!: {driver!: *xy, nodeName!: *xy, pool!: {name!: *xy, resourceSliceCount!: 1}}}
  - - pods
    - apiVersion!: v1
      kind!: Pod
      metadata!: *a
      spec!: {serviceAccountName!: a, automountServiceAccountToken!: false, containers!: *containers, nodeName: *xy, restartPolicy: Never, schedulerName: *xy, hostNetwork: true}
  - - events
    - apiVersion!: v1
      kind!: Event
      metadata!: *a
      involvedObject!: {namespace!: "@namespace@", kind: *xy, name: *xy, uid: *xy, apiVersion: *xy, fieldPath: *xy}
      reason: *xy
      source: {component: *xy, host: *xy}
      reportingComponent: *xy
      type: Normal

requests:
  select pods: {line: "GET @in@/pods?fieldSelector=@pod@", headers: "@metadata@"}
  select pods twice: {line: "GET @in@/pods?fieldSelector=@pod@,@pod@", headers: "@metadata@"}
  select events: {line: "GET @events@?fieldSelector=@event@", headers: "@metadata@"}
  select Services: {line: "GET @in@/services?fieldSelector=@service@", headers: "@metadata@"}
  select others: {line: "GET @others@", headers: "@metadata@"}
  select more: {line: "GET @others@", headers: "@metadata@"}
  give the pod an address:
    line: PATCH @in@/pods/a/status?fieldManager=one
    headers: "Content-Type: application/merge-patch+json"
    body: {status!: {phase: Running, podIP: 192.0.2.1, nominatedNodeName: *xy}}
