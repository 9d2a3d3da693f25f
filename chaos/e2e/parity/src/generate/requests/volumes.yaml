# A claim and a volume change their classes, sources, sizes and topology before and after they are bound.
name: Volumes

words:
  claims: ["/api/v1/namespaces/@namespace@/persistentvolumeclaims"]
  volume: ["/api/v1/persistentvolumes/@namespace@"]
  as: ["fieldManager=one", "fieldManager=one&dryRun=All"]
  merge: ["Content-Type: application/merge-patch+json"]
  class: ["@namespace@", "@namespace@", other]
  zone: [failure-domain.beta.kubernetes.io/zone, topology.kubernetes.io/zone, beta.kubernetes.io/os, kubernetes.io/os]
  size: [1Gi, 2Gi, 3Gi]
  shown: ["@claims@/a", "@volume@"]

parts:
  - &xy {any: [x, x, y]}
  - &old {volume.beta.kubernetes.io/storage-class!: "@class@"}
  - &claim {accessModes!: [ReadWriteOnce], resources!: {requests!: {storage!: 2Gi}}}
  - &source
    any:
      - {kind!: PersistentVolumeClaim, name!: *xy}
      - {kind!: VolumeSnapshot, name!: *xy, apiGroup!: snapshot.storage.k8s.io}
      - {kind!: Thing, name!: *xy, apiGroup: example.com}
  - &affinity {required!: {nodeSelectorTerms!: [{matchExpressions!: [{key!: "@zone@", operator!: In, values!: [*xy]}]}]}}
  - &attributes {any: [x, y, "", null]}
  - &csi {driver!: example.com, volumeHandle!: x}
  - &secret {name!: *xy, namespace!: x}

needs:
  - [storageclasses, {apiVersion!: storage.k8s.io/v1, kind!: StorageClass, metadata!: {name!: "@namespace@"}, provisioner!: x, allowVolumeExpansion!: true}]
  - - persistentvolumeclaims
    - apiVersion!: v1
      kind!: PersistentVolumeClaim
      metadata!: {name!: a, namespace!: "@namespace@", annotations: *old}
      spec!: {<<: *claim, storageClassName: "@class@", volumeAttributesClassName: x, dataSource: {kind!: PersistentVolumeClaim, name!: x}}
  - - persistentvolumes
    - apiVersion!: v1
      kind!: PersistentVolume
      metadata!: {name!: "@namespace@", annotations: *old}
      spec!: {accessModes!: [ReadWriteOnce], capacity!: {storage!: 2Gi}, csi!: {<<: *csi, controllerExpandSecretRef: *secret}, nodeAffinity: *affinity, volumeAttributesClassName: x}

requests:
  create a claim from a source:
    line: POST @claims@?fieldManager=one&dryRun=All
    body: {metadata!: {name!: b}, spec!: {<<: *claim, dataSource: *source, dataSourceRef: *source}}
  change the claim's class:
    line: PATCH @claims@/a?@as@
    headers: "@merge@"
    body: {metadata: {annotations!: {any: [*old, null]}}, spec: {storageClassName!: {any: ["@class@", "@class@", "", null]}}}
  change the claim:
    line: PATCH @claims@/a?@as@
    headers: "@merge@"
    body:
      spec!:
        any:
          - {volumeName!: {any: [x, y, null]}}
          - {volumeAttributesClassName!: *attributes}
          - {resources!: {requests!: {storage!: "@size@"}, limits: {storage!: 3Gi}}}
          - {dataSource: {any: [null, *source]}, dataSourceRef: {any: [null, *source]}}
  report on the bound claim:
    line: PATCH @claims@/a/status?fieldManager=one
    headers: "@merge@"
    body:
      status!:
        phase!: {any: [Bound, Bound, Bound, Pending, Lost]}
        capacity: {storage!: "@size@"}
        currentVolumeAttributesClassName: {any: [x, null]}
        modifyVolumeStatus: {targetVolumeAttributesClassName!: *xy, status!: {any: [InProgress, Infeasible]}}
  change the volume:
    line: PATCH @volume@?@as@
    headers: "@merge@"
    body:
      spec!:
        any:
          - {nodeAffinity!: {any: [*affinity, *affinity, null]}}
          - {volumeAttributesClassName!: *attributes}
          - {csi!: {controllerExpandSecretRef: {any: [*secret, null]}, nodeExpandSecretRef: *secret}}
          - {claimRef!: {any: [null, {name!: a, namespace: x}]}, persistentVolumeReclaimPolicy: {any: [Delete, Recycle]}, storageClassName: "@class@"}
  report on the volume:
    line: PATCH @volume@/status?fieldManager=one
    headers: "@merge@"
    body: {status!: {phase: {any: [Available, Bound, null]}, reason: x, lastPhaseTransitionTime: {any: ["2001-01-01T00:00:00Z", "2002-01-01T00:00:00Z", null]}}}
  show the claim or volume:
    line: GET @shown@?includeObject=None
    headers: "Accept: application/json;as=Table;g=meta.k8s.io;v=v1"
