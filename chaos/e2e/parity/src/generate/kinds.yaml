# The built-in kinds that programs write. template.rs explains `any`, `all` and `!`.
# Each field has few values, so that managers often agree and often conflict.

metadata:
  labels: {tier: &xy {any: [x, y]}, team: *xy}
  annotations: {note: *xy, example.com/b: *xy}
  finalizers: [example.com/p, example.com/q]

parts:
  - &bool {any: [true, false]}
  - &small {any: [0, 1, 2]}
  - &amounts {cpu: {any: [100m, 200m]}, memory: {any: [16Mi, 32Mi]}}
  - &resources {requests: *amounts, limits: {cpu: {any: [200m, "1"]}, memory: {any: [32Mi, 64Mi]}}}
  - &env
    - {name!: A, value: *xy}
    - {name!: B, value: *xy}
    - {name!: C, valueFrom!: {fieldRef!: {fieldPath!: metadata.name}}}
  - &containers
    - name!: main
      image!: {any: ["i:1", "i:2"]}
      args: [x, y]
      env: *env
      ports: [{containerPort!: 80, name: http}, {containerPort!: 53, protocol: {any: [TCP, UDP]}}]
      resources: *resources
      tty: *bool
      readinessProbe: {tcpSocket!: {port!: {any: [80, http]}}, periodSeconds: {any: [5, 10]}}
    - {name!: side, image!: "i:1", env: *env, securityContext: {runAsUser: *small}}
  - &volumes [{name!: v, emptyDir: {medium: Memory}}, {name!: w, configMap!: {name!: *xy, optional: *bool}}]
  - &tolerations [{key!: x, operator!: Exists}, {key!: y, value: *xy, effect: NoSchedule}]
  - &selector {matchLabels!: {app!: x}}
  - &template
    metadata!: {labels!: {app!: x, tier: *xy}, annotations: {note: *xy}}
    spec!:
      containers!: *containers
      volumes: *volumes
      tolerations: *tolerations
      nodeSelector: {zone: *xy, disk: *xy}
      hostPID: *bool
      securityContext: {runAsUser: *small, supplementalGroups: [1, 2]}
      imagePullSecrets: [{name!: x}, {name!: y}]
  - &job
    parallelism: *small
    backoffLimit: *small
    suspend: *bool
    template!: {spec!: {restartPolicy!: Never, containers!: {all: [{name!: main, image!: "i:1"}]}, nodeSelector: {zone: *xy}}}
  - &truth {any: ["True", "False"]}
  - &conditions [{type!: P, status!: *truth, reason: *xy}, {type!: Q, status!: *truth}]
  - &peers [{podSelector!: {matchLabels: {app: *xy}}}, {ipBlock!: {cidr!: 10.1.0.0/16, except: [10.1.1.0/24]}}]
  - &target {apiVersion!: apps/v1, kind!: Deployment, name!: *xy}

kinds:
  - kind: ConfigMap
    plural: configmaps
    is_limited: true
    versions:
      v1: {data: {p: *xy, q: *xy}, binaryData: {r: {any: [eA==, eQ==]}}, immutable: {any: [false, false, false, true]}}
  - kind: Secret
    plural: secrets
    versions:
      v1: {data: {p: {any: [eA==, eQ==]}, q: eA==}, stringData: {p: *xy, r: *xy}, type: Opaque}
  - kind: Service
    plural: services
    has_status: true
    is_limited: true
    versions:
      v1:
        spec!:
          ports!:
            - {name!: http, port!: 80, targetPort: {any: [8080, web]}}
            - {name!: dns, port!: 53, protocol: {any: [TCP, UDP]}}
          selector: {app: *xy, tier: *xy}
          type: {any: [ClusterIP, ClusterIP, NodePort]}
          sessionAffinity: {any: [None, ClientIP]}
          publishNotReadyAddresses: *bool
        status:
          conditions: [{type!: P, status!: *truth, reason!: *xy, message!: *xy, lastTransitionTime!: "2002-02-02T00:00:00Z"}]
  - kind: Pod
    plural: pods
    has_status: true
    is_limited: true
    selectors: {v1: status.phase=Pending}
    versions:
      v1:
        spec!:
          containers!: *containers
          initContainers: [{name!: init, image!: "i:1", restartPolicy: Always, resources: *resources}]
          automountServiceAccountToken!: false
          resources: {any: [{}, {requests!: {memory!: 128Mi}, limits: {memory!: 256Mi}}]}
          tolerations: *tolerations
          activeDeadlineSeconds: {any: [100, 200]}
          nodeName: node
        status: {phase: {any: [Pending, Running]}, conditions: *conditions, message: *xy}
  - kind: PersistentVolumeClaim
    plural: persistentvolumeclaims
    has_status: true
    is_limited: true
    versions:
      v1:
        spec!:
          accessModes!: [ReadWriteOnce]
          resources!: {requests!: {storage!: {any: [1Gi, 5Gi, 5Gi]}}}
          volumeName: x
        status: {phase: {any: [Pending, Bound]}, capacity: {storage: 1Gi}, conditions: *conditions}
  - kind: Deployment
    plural: deployments
    has_status: true
    has_scale: true
    versions:
      apps/v1:
        spec!:
          selector!: *selector
          template!: *template
          replicas: *small
          paused: *bool
          minReadySeconds: *small
          strategy: {any: [{type!: Recreate}, {type: RollingUpdate, rollingUpdate: {maxSurge: {any: [1, 50%]}}}]}
        status: {replicas: *small, observedGeneration: *small, conditions: *conditions}
  - kind: StatefulSet
    plural: statefulsets
    has_status: true
    has_scale: true
    versions:
      apps/v1:
        spec!:
          selector!: *selector
          template!: *template
          replicas: *small
          updateStrategy: {any: [{type!: OnDelete}, {type: RollingUpdate, rollingUpdate: {partition: *small}}]}
          persistentVolumeClaimRetentionPolicy: {whenDeleted: {any: [Retain, Delete]}}
        status: {replicas: *small, currentRevision: *xy, conditions: *conditions}
  - kind: Job
    plural: jobs
    has_status: true
    versions:
      batch/v1: {spec!: *job, status: {active: *small, failed: *small, conditions: *conditions}}
  - kind: CronJob
    plural: cronjobs
    has_status: true
    versions:
      batch/v1:
        spec!: {schedule!: {any: ["0 * * * *", "@daily"]}, suspend: *bool, jobTemplate!: {spec!: *job}}
        status: {lastScheduleTime: "2002-02-02T00:00:00Z"}
  - kind: NetworkPolicy
    plural: networkpolicies
    versions:
      networking.k8s.io/v1:
        spec!:
          podSelector: {matchLabels: {app: *xy}}
          ingress: [{from: *peers, ports: [{port: {any: [80, http]}}]}]
          egress: [{to: *peers}]
          policyTypes: [Ingress, Egress]
  - kind: HorizontalPodAutoscaler
    plural: horizontalpodautoscalers
    has_status: true
    versions:
      autoscaling/v1:
        spec!: {scaleTargetRef!: *target, minReplicas: {any: [1, 2]}, maxReplicas!: {any: [3, 4]}, targetCPUUtilizationPercentage: {any: [50, 60]}}
        status: {currentReplicas: *small, desiredReplicas: *small}
      autoscaling/v2:
        spec!:
          scaleTargetRef!: *target
          minReplicas: {any: [1, 2]}
          maxReplicas!: {any: [3, 4]}
          metrics: [{type!: Resource, resource!: {name!: cpu, target!: {type!: Utilization, averageUtilization!: {any: [50, 60]}}}}]
        status: {currentReplicas: *small, desiredReplicas: *small}

policies:
  - kind: LimitRange
    plural: limitranges
    versions:
      v1:
        spec!:
          limits!:
            - {type!: Container, max: {cpu!: {any: [300m, "2"]}}, min: {memory!: 20Mi}, defaultRequest: {cpu!: 100m}}
            - {type!: Pod, max!: {memory!: {any: [48Mi, 1Gi]}}}
            - {type!: PersistentVolumeClaim, max!: {storage!: {any: [2Gi, 10Gi]}}}
  - kind: ResourceQuota
    plural: resourcequotas
    versions:
      v1:
        spec!:
          any:
            - hard!: {pods!: {any: ["0", "1", "5"]}}
              scopes!: {any: [[BestEffort], [NotBestEffort], [Terminating]]}
            - hard!:
                pods!: "5"
                requests.memory: {any: [24Mi, 1Gi]}
                requests.storage: {any: [2Gi, 20Gi]}
                configmaps: {any: ["0", "1"]}
                services.nodeports: {any: ["0", "1"]}
