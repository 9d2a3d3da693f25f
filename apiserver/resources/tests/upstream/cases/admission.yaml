# The groups admissionregistration, flowcontrol, scheduling, storagemigration and node.
validatingwebhookconfigurations.v1.admissionregistration.k8s.io:
  a:
  - &static {with: {/metadata/name: a.static.k8s.io}}
  - under: /webhooks/0
    each:
      rules/0/resources:
      - [a/*, a/b]
      - [a/b, a/*]
      - ["*/b", a/b]
      - ["*/*", a]
      - ["*", a]
      - [a, "*"]
      - ["*", "*"]
      - ["*", a/b]
      rules/0/apiGroups: [["*", a]]
      rules/0/apiVersions: [["*", v1]]
      timeoutSeconds: [30, 31]
      matchConditions: [{times: 64, item: &condition {name: "c#", expression: "true"}}, {times: 65, item: *condition}]
  - each:
      /webhooks/1/clientConfig/url:
      - HTTPS://example.com
      - https://example.com:8443/a%20b?
      - https://[2001:db8::1]/
      - https://example.com:x/
      - https://exa mple.com/
      - https://example.com/%zz
      - https://u@example.com
      - https://example.com/?a

mutatingwebhookconfigurations.v1.admissionregistration.k8s.io:
  a: [*static]

validatingadmissionpolicies.v1.admissionregistration.k8s.io:
  a:
  - *static
  - with: {/metadata/name: null}
  - under: /spec
    each:
      paramKind/apiVersion: [a/b/c, a/, /v1, /]
      auditAnnotations: [{times: 20, item: &note {key: "k#", valueExpression: "'v'"}}, {times: 21, item: *note}]
      auditAnnotations/0/valueExpression: ["'<a*5118>'", "'<a*5119>'"]
      validations/0/messageExpression: [" "]
      validations/0/message: [" ", "a\nb", "a\n"]
      validations/0/reason: [Unauthorized]
      validations/0: [{expression: "true ||\nfalse"}, {expression: "true ||\nfalse", message: m}, {expression: "true\n"}]
      variables/0/name: [" size"]

validatingadmissionpolicybindings.v1.admissionregistration.k8s.io:
  a: [*static, {each: {/spec/validationActions: [[Deny, Warn], [Warn, Audit]]}}]

flowschemas.v1.flowcontrol.apiserver.k8s.io:
  a:
  - each: {/metadata/name: [exempt, catch-all], /spec/matchingPrecedence: [2, 10000, 10001]}
  - under: /spec/rules/0
    each:
      subjects/0/serviceAccount: &account [{name: s, namespace: default}]
      subjects/1/user: [{name: a}]
      subjects/1/group: [{name: a}]
      subjects/2/serviceAccount: *account
      subjects/2/user: [{name: a}]
      resourceRules/0/verbs: &stars [["*"], ["*", get]]
      resourceRules/0/apiGroups: *stars
      resourceRules/0/resources: *stars
      resourceRules/0/namespaces: *stars
      nonResourceRules/0/verbs: *stars
      nonResourceRules/0/nonResourceURLs: [["*"], ["*", /a], [/a b], [/a//b], [/a*], [/a/*], [/*/*]]

prioritylevelconfigurations.v1.flowcontrol.apiserver.k8s.io:
  a:
  - each:
      /metadata/name: [exempt, catch-all]
      /metadata/annotations: [{flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares: ""}]
      /spec/type: [Exempt]
      /spec/limited/limitResponse/queuing: [{queues: 10000000, handSize: 2}, {queues: 10000001, handSize: 1}, {queues: 1024, handSize: 6}, {queues: 1025, handSize: 6}]
  - with: {/metadata/name: exempt, /spec/type: Exempt, /spec/limited: null}
    each:
      /spec/exempt: [null, {nominalConcurrencyShares: -1}, {lendablePercent: 100}, {lendablePercent: 101}]
      /spec/limited: [{limitResponse: {type: Reject}}]

priorityclasses.v1.scheduling.k8s.io:
  a:
  - each: {/metadata/name: [system-a, system-node-critical], /value: [1000000000, 1000000001]}
  - {with: {/metadata/name: system-node-critical, /value: 2000001000}, each: {/globalDefault: [false, true]}}

storageversionmigrations.v1.storagemigration.k8s.io:
  a:
  - {by: [status], each: {/status/resourceVersion: ["0", "01", "+1", <9*30>]}}
  - by: [status]
    old:
      /status/resourceVersion: "1"
      /status/conditions: [&succeeded {type: Succeeded, status: "True", reason: R, lastTransitionTime: &t "2010-01-01T00:00:00Z"}]
    each:
      /status/resourceVersion: ["2"]
      /status/conditions: [null, [*succeeded, &failed {type: Failed, status: "True", reason: R, lastTransitionTime: *t}]]
  - {by: [status], old: {/status/conditions: [*failed]}, with: {/status/conditions: null}}
