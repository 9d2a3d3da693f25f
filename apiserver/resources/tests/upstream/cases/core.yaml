# The core group but for pods and Services, and storage.
configmaps.v1:
  a:
  - each:
      /binaryData/settings.yaml: [YWJj]
      /data: [{a: <a*1048573>}, {a: <a*1048574>}]
      /metadata/finalizers: [[a], [orphan]]
  - {by: [update], old: {/immutable: true}, each: {/immutable: [false], /data: [{a: b}], /binaryData: [null], /metadata/labels: [null]}}

secrets.v1:
  a:
  - {with: {/type: kubernetes.io/dockercfg}, each: {/data/.dockercfg: [e30=, bnVsbA==, W10=, "", null]}}
  - {with: {/type: kubernetes.io/ssh-auth}, each: {/data/ssh-privatekey: [YWJj, "", null]}}
  - {with: {/type: kubernetes.io/tls}, each: {/data: [{}, {tls.crt: "", tls.key: ""}]}}
  - {with: {/data/big: <YWJj*349526>}}
  - {by: [update], old: {/immutable: true}, each: {/immutable: [null], /data: [{a: YWJj}]}}
  c:
  - each: {/metadata/annotations/kubernetes.io~1service-account.name: [""]}

namespaces.v1:
  a:
  - {by: [status], old: {/metadata/deletionTimestamp: "2010-01-01T00:00:00Z", /status/phase: Terminating}, with: {/status/phase: Active}}

events.v1:
  a:
  - with: {/metadata/namespace: other, /involvedObject/namespace: null}
    each: {/eventTime: [null, "2010-01-01T00:00:00.000000Z"]}

nodes.v1:
  n1:
  - {by: [create, update], with: {/spec/configSource: {}}}
  - {by: [status], with: {/status/conditions/0/status: null}}
  - {by: [create, status], with: {/status/config: {active: {}}}}
  - by: [create, update]
    under: /metadata/annotations
    each:
      scheduler.alpha.kubernetes.io~1taints: [x, '[{"key": "a", "effect": "NoSchedule"}]', '[{"key": "a"}]']
      scheduler.alpha.kubernetes.io~1preferAvoidPods: [x, '{}', '{"preferAvoidPods": [{}]}',
        '{"preferAvoidPods": [{"podSignature": {"podController": {"controller": false}}}]}',
        '{"preferAvoidPods": [{"podSignature": {"podController": {"controller": true}}}]}']
  - by: [create, status]
    under: /status
    each:
      declaredFeatures: [[A, A/b, B], [B, A], [A, A], [A/], [A/1], [A<a*252>], [A<a*253>]]
      capacity: [{pods: 1500m}, {example.com/a: 1500m}, {a b: "1"}]
      nodeInfo/swap/capacity: [0, 1]

limitranges.v1:
  a:
  - under: /spec/limits
    each:
      "":
      - [{type: Container, default: {example.com/a: "2"}, defaultRequest: {example.com/a: "1"}}]
      - [{type: Container, max: {requests.example.com/a: "1"}}]
      - [{type: example.com/a, max: {pods: "1", requests.cpu: "1"}}]
      - [{type: Pod, max: {cpu: "1"}, default: {cpu: "2"}}]
      - [{type: Pod, defaultRequest: {cpu: "1"}}]
      - [{type: PersistentVolumeClaim}]

resourcequotas.v1:
  b:
  - under: /spec
    each:
      scopes: [[BestEffort, NotBestEffort], [BestEffort, BestEffort]]
      scopeSelector/matchExpressions: [[{scopeName: Terminating, operator: Exists}, {scopeName: NotTerminating, operator: Exists}]]

persistentvolumeclaims.v1:
  a:
  - each: {/spec/accessModes: [[ReadWriteOncePod, ReadWriteOncePod], [ReadWriteOncePod, ReadWriteOnce]]}
  - by: [update]
    each: {/metadata/annotations/volume.beta.kubernetes.io~1storage-class: [fast, ""]}
  - by: [update]
    old: {/spec/volumeAttributesClassName: a, /status/currentVolumeAttributesClassName: a}
    each: {/spec/volumeAttributesClassName: [b, "", null]}
  - by: [update]
    old: {/spec/storageClassName: null, /metadata/annotations: {volume.beta.kubernetes.io/storage-class: fast}}
    with: {/metadata/annotations: null}
    each: {/spec/storageClassName: [fast, slow, null]}

persistentvolumes.v1:
  a:
  - {by: [update], old: {/spec/volumeAttributesClassName: a}, each: {/spec/volumeAttributesClassName: [b, null]}}
  - under: /spec
    with: {csi: null}
    each:
      local: [{path: /a}, {path: /a/../b}, {path: ""}]
      azureFile: [{secretName: a, shareName: a, secretNamespace: ""}, {secretName: "", shareName: ""}]
      cephfs: [{monitors: []}]
      cinder: [{volumeID: "", secretRef: {}}]
      storageos: [{secretRef: {}}]
      scaleIO: [{gateway: "", system: ""}]
  b:
  - under: /spec
    with: {nfs: null, persistentVolumeReclaimPolicy: Recycle}
    each: {hostPath/path: [/, //., /a], local/path: [/a], flexVolume: [{driver: a, options: {k8s.io/a: b}}]}
  - under: /spec
    with: {nfs: null, hostPath: {path: /a}}
    each:
      gcePersistentDisk: [{pdName: a}]
      awsElasticBlockStore: [{volumeID: a}]
      glusterfs: [{endpoints: a, path: a}]
      flocker: [{datasetName: a}]

volumeattachments.v1.storage.k8s.io:
  a:
  - under: /spec/source/inlineVolumeSpec
    with: {/spec/source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: a, volumeHandle: a}}}}
    each:
      claimRef: [{}]
      capacity: [{storage: "1"}]
      csi: [null]
      nodeAffinity: [{}]
      persistentVolumeReclaimPolicy: [Retain, Delete]
      storageClassName: [a]
      volumeMode: [Filesystem, Block]
      volumeAttributesClassName: [""]
  - {by: [status], each: {/status/attachmentMetadata/a: [<a*262143>, <a*262144>]}}

storageclasses.v1.storage.k8s.io:
  a:
  - each: {/parameters: [{times: 512, entry: {a#: b}}, {times: 513, entry: {a#: b}}, {a: <a*262143>}, {a: <a*262144>}, {"": a}]}

csidrivers.v1.storage.k8s.io:
  d.example.com:
  - each: {/spec/tokenRequests/0/expirationSeconds: [599, 600, 4294967296, 4294967297]}
