# Admission policies read parameters that come and go, the namespace, and the permissions of the user.
name: Policies
# kube-apiserver looks for new policies every second.
pause: 2500ms

words:
  in: ["/api/v1/namespaces/@namespace@"]
  dry: ["dryRun=All&fieldManager=one"]
  as: ["Impersonate-User: u", "Impersonate-User: u\nImpersonate-Group: g", "Impersonate-User: system:serviceaccount:@namespace@:a"]
  pause: ["Pause: 300ms"]
  name: [a, b]
  verb: [get, update, delete, use]
  resource: [secrets, configmaps, serviceaccounts]
  who: [authorizer, authorizer, "authorizer.serviceAccount(request.namespace, 'a')"]
  narrowed: ["", ".name('@name@')", ".subresource('token')", ".fieldSelector('metadata.name=a')", ".labelSelector('k=x')", ".labelSelector('(')"]
  target:
    - authorizer.requestResource
    - "authorizer.requestResource.name('@name@')"
    - "@who@.group('').resource('@resource@').namespace(request.namespace)@narrowed@"
    - "@who@.group('').resource('@resource@').namespace(request.namespace)@narrowed@"
    - "@who@.group('').resource('@resource@')@narrowed@"
    - "@who@.path('@path@')"
  path: [/version, /metrics, ""]
  fact: ["@condition@", "@condition@", "@condition@", "@condition@", "@of-namespace@"]
  of-namespace:
    - "namespaceObject.metadata.?labels.?k.orValue('') == 'x'"
    - "has(namespaceObject.metadata.resourceVersion) && has(namespaceObject.spec.finalizers) && namespaceObject.status.phase == 'Active'"
  condition:
    - "@target@.check('@verb@').allowed()"
    - "@target@.check('@verb@').allowed()"
    - "@target@.check('@verb@').errored()"
    - "params == null"
    - "params != null && params.?data.?k.orValue('') == 'x'"
    - "params != null && params.metadata.name == request.name"
    - "'g' in request.userInfo.groups"
    - "request.operation == 'UPDATE'"
  about: ["(params == null ? 'none' : string(params.metadata.name))"]

parts:
  - &group {apiVersion!: admissionregistration.k8s.io/v1, metadata!: {name!: "@namespace@"}}
  - &a {name!: a, namespace!: "@namespace@"}
  - &xy {any: [x, y]}
  - &parameter {apiVersion!: v1, kind!: ConfigMap, data: {k!: *xy}}
  - &secret {apiVersion!: v1, kind!: Secret}
  - &rule {apiGroups!: [""], resources!: ["@resource@", serviceaccounts/token], verbs!: ["@verb@", "@verb@"], resourceNames: ["@name@"]}
  - &policy
    paramKind!: {apiVersion!: v1, kind!: ConfigMap}
    failurePolicy: {any: [Fail, Ignore]}
    matchConstraints!:
      namespaceSelector!: {matchLabels!: {kubernetes.io/metadata.name!: "@namespace@"}}
      resourceRules!: [{apiGroups!: [""], apiVersions!: [v1], resources!: [secrets], operations!: ["*"], resourceNames: ["@name@"]}]
    matchConditions: [{name!: c, expression!: "!(@condition@)"}]
  - &reference {namespace: "@namespace@", parameterNotFoundAction!: {any: [Allow, Allow, Deny]}}
  - &named {<<: *reference, name!: "@name@"}
  - &selected {<<: *reference, selector!: {matchLabels: {k!: x}}}

needs:
  - [secrets, {<<: *secret, metadata!: *a}]
  - [configmaps, {<<: *parameter, metadata!: {<<: *a, labels: {k!: *xy}}}]
  - - roles
    - apiVersion!: rbac.authorization.k8s.io/v1
      kind!: Role
      metadata!: *a
      rules!: {all: [*rule, *rule, {apiGroups!: [""], resources!: [secrets], verbs!: {all: [create, patch, delete]}}]}
  - - rolebindings
    - apiVersion!: rbac.authorization.k8s.io/v1
      kind!: RoleBinding
      metadata!: *a
      roleRef!: {kind!: Role, name!: a}
      subjects!: {all: [{kind!: User, name!: u}, {any: [{kind!: ServiceAccount, name!: a}, {kind!: Group, name!: "system:serviceaccounts:@namespace@"}]}]}
  - - validatingadmissionpolicies
    - <<: *group
      kind!: ValidatingAdmissionPolicy
      spec!:
        <<: *policy
        variables!: [{name!: v, expression!: "@fact@"}]
        validations!:
          all:
            - {expression!: "@fact@", messageExpression!: "'first ' + @about@", reason: Forbidden}
            - {expression!: "@fact@", messageExpression!: "'second ' + @about@"}
            - {expression!: variables.v, messageExpression!: "'third ' + @about@"}
  - - validatingadmissionpolicybindings
    - <<: *group
      kind!: ValidatingAdmissionPolicyBinding
      # With several parameters, Kubernetes chooses at random which refusal it reports.
      spec!:
        any:
          - {policyName!: "@namespace@", validationActions!: [{any: [Warn, Warn, Deny]}], paramRef: *named}
          - {policyName!: "@namespace@", validationActions!: [Warn], paramRef!: {any: [*named, *selected, *selected]}}
  - - mutatingadmissionpolicies
    - <<: *group
      kind!: MutatingAdmissionPolicy
      spec!:
        <<: *policy
        reinvocationPolicy!: Never
        matchConstraints!:
          namespaceSelector!: {matchLabels!: {kubernetes.io/metadata.name!: "@namespace@"}}
          resourceRules!: [{apiGroups!: [""], apiVersions!: [v1], resources!: [secrets], operations!: [CREATE, UPDATE]}]
        mutations!:
          - patchType!: ApplyConfiguration
            applyConfiguration!: {expression!: "Object{metadata: Object.metadata{labels: {@about@: string(@fact@)}}}"}
  - - mutatingadmissionpolicybindings
    - {<<: *group, kind!: MutatingAdmissionPolicyBinding, spec!: {policyName!: "@namespace@", paramRef: {any: [*named, *selected]}}}

requests:
  create under the policies: {line: "POST @in@/secrets?@dry@", headers: "@as@", body: {<<: *secret, metadata!: {name!: b}}}
  patch under the policies: {line: "PATCH @in@/secrets/a?@dry@", headers: "@as@\nContent-Type: application/merge-patch+json", body: {data!: {k!: eA==}}}
  delete under the policies: {line: "DELETE @in@/secrets/a?dryRun=All", headers: "@as@"}
  create a parameter:
    line: POST @in@/configmaps?fieldManager=one
    headers: "@pause@"
    body: {<<: *parameter, metadata!: {name!: "@name@", labels: {k!: *xy}}}
  delete a parameter: {line: "DELETE @in@/configmaps/@name@", headers: "@pause@"}
  label the namespace:
    line: PATCH @in@?fieldManager=one
    headers: "@pause@\nContent-Type: application/merge-patch+json"
    body: {metadata!: {labels!: {k!: *xy}}}
