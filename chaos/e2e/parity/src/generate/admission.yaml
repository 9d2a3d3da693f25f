# The webhooks and policies of the level `admission`; template.rs explains `any`, `all` and `!`. `@rule@` stands for a rule
# about the program's resource in one of its versions. webhook/admission.rs has what each URL does.

parts:
  - &matching
    matchPolicy: {any: [Exact, Equivalent]}
    namespaceSelector!: {matchLabels!: {kubernetes.io/metadata.name!: "@namespace@"}}
    objectSelector: {any: [{}, {matchExpressions!: [{key!: team, operator!: {any: [Exists, DoesNotExist]}}]}]}
  - &conditions
    failurePolicy: {any: [Fail, Ignore, Ignore]}
    matchConditions:
      - name!: c
        expression!:
          any:
            - request.operation != 'CREATE'
            - request.kind == request.requestKind
            - object == null || object.metadata.?labels.?tier.hasValue()
            - oldObject == null || oldObject.metadata.labels.tier == 'x'
  - &webhook
    <<: [*matching, *conditions]
    rules!: &rules ["@rule@", "@rule@"]
    sideEffects!: None
    admissionReviewVersions!: [v1, v1beta1]
  - &again {any: [Never, IfNeeded]}
  - &mutating
    <<: *webhook
    reinvocationPolicy: *again
    clientConfig!:
      caBundle!: "${ca}"
      url!:
        any: ["${webhook}/label", "${webhook}/label", "${webhook}/copy", "${webhook}/drop", "${webhook}/null",
              "${webhook}/move", "${webhook}/spoil", "${webhook}/deny"]
  - &constraints {<<: *matching, resourceRules!: *rules}
  - &binding
    policyName!: "@namespace@"
    matchResources: {any: [*matching, *constraints, {<<: *matching, excludeResourceRules!: ["@rule@"]}]}

# Each program has some of these. An object is given by its plural, its kind and the rest.
choices:
  - - - mutatingwebhookconfigurations
      - MutatingWebhookConfiguration
      - webhooks!: [{<<: *mutating, name!: a.example.com}, {<<: *mutating, name!: b.example.com}]
  - - - validatingwebhookconfigurations
      - ValidatingWebhookConfiguration
      - webhooks!:
          - <<: *webhook
            name!: c.example.com
            clientConfig!: {caBundle!: "${ca}", url!: {any: ["${webhook}/watch", "${webhook}/refuse", "${webhook}/fail"]}}
  - - - validatingadmissionpolicies
      - ValidatingAdmissionPolicy
      - spec!:
          <<: *conditions
          matchConstraints!: *constraints
          variables!: [{name!: it, expression!: "object == null ? oldObject : object"}]
          validations!:
            - expression!: variables.it.metadata.?labels.?tier.orValue('') != 'y'
              reason: Forbidden
            - expression!: "!variables.it.metadata.?annotations.?note.hasValue()"
              messageExpression!: >-
                [request.resource.version, request.kind.version, string(variables.it.apiVersion), string(has(variables.it.status))].join(' ')
            - expression!: variables.it.?spec.?containers.orValue([]).all(c, !has(c.resources.claims) && !has(c.tty))
    - - validatingadmissionpolicybindings
      - ValidatingAdmissionPolicyBinding
      - spec!: {<<: *binding, validationActions!: [{any: [Warn, Warn, Deny]}]}
  - - - mutatingadmissionpolicies
      - MutatingAdmissionPolicy
      - spec!:
          any:
            - &patching
              <<: *conditions
              matchConstraints!: *constraints
              reinvocationPolicy!: *again
              mutations!:
                - &patch
                  patchType!: JSONPatch
                  jsonPatch!:
                    expression!: "object.metadata.?labels.?tier.hasValue() ? [JSONPatch{op: 'add', path: '/metadata/labels/team', value: 'x'}] : []"
            # Kubernetes cannot apply to an object that does not fit its schema. Only a refusal shows that cause.
            - <<: *patching
              failurePolicy: Fail
              mutations!:
                - *patch
                - patchType!: ApplyConfiguration
                  applyConfiguration!:
                    expression!: "Object{metadata: Object.metadata{annotations: {'seen': request.kind.version + object.metadata.?labels.?team.orValue('')}}}"
    - - mutatingadmissionpolicybindings
      - MutatingAdmissionPolicyBinding
      - spec!: *binding
