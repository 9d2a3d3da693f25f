# The case of a seed is decided by the profile with the number `seed % 4`.
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
leaderElection: {leaderElect: true}
profiles:
  - schedulerName: packed
    pluginConfig:
      - name: NodeResourcesFit
        args:
          scoringStrategy:
            type: MostAllocated
            resources: [{name: cpu, weight: 3}, {name: memory}, {name: example.com/gpu, weight: 5}]
      - name: InterPodAffinity
        args: {hardPodAffinityWeight: 40}
  - schedulerName: shaped
    pluginConfig:
      - name: NodeResourcesFit
        args:
          ignoredResourceGroups: [example.com]
          scoringStrategy:
            type: RequestedToCapacityRatio
            resources: [{name: cpu, weight: 2}, {name: memory, weight: 1}, {name: ephemeral-storage, weight: 1}]
            requestedToCapacityRatio:
              shape: [{utilization: 10, score: 0}, {utilization: 60, score: 10}, {utilization: 90, score: 3}]
  - schedulerName: tuned
    plugins:
      multiPoint:
        enabled: [{name: NodeResourcesFit, weight: 4}, {name: NodeAffinity}]
        disabled: [{name: NodePorts}]
      filter:
        disabled: [{name: TaintToleration}]
      score:
        enabled: [{name: PodTopologySpread, weight: 7}]
        disabled: [{name: NodeResourcesBalancedAllocation}]
  - schedulerName: placed
    pluginConfig:
      - name: PodTopologySpread
        args:
          defaultingType: List
          defaultConstraints:
            - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}
            - {maxSkew: 2, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway}
      - name: NodeAffinity
        args:
          addedAffinity:
            requiredDuringSchedulingIgnoredDuringExecution:
              nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: NotIn, values: [n1]}]}]
            preferredDuringSchedulingIgnoredDuringExecution:
              - {weight: 30, preference: {matchExpressions: [{key: topology.kubernetes.io/zone, operator: Exists}]}}
