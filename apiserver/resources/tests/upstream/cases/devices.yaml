# The group resource.k8s.io.
deviceclasses.v1.resource.k8s.io:
  a:
  - under: /spec
    each:
      selectors: [{times: 32, item: &selector {cel: {expression: "true"}}}, {times: 33, item: *selector}]
      selectors/0/cel/expression:
      - "true< *10236>"
      - "true< *10237>"
      - "<[0,1,2,3,4,5,6,7,8,9].all(x, *6>true<)*6>"
      - "<[0,1,2,3,4,5,6,7,8,9].all(x, *4>true<)*4>"
      config: [{times: 32, item: &config {opaque: {driver: d, parameters: {}}}}, {times: 33, item: *config}]
      config/0/opaque/parameters: [{a: <a*10232>}, {a: <a*10233>}, [], text]
      config/0/opaque/driver: [D.Example.com, <a*63>, <a*64>]
      extendedResourceName: [example.com/a, kubernetes.io/a, a.kubernetes.io/a, requests.a/b, a, a/b/c]

devicetaintrules.v1.resource.k8s.io:
  a:
  - each: {/spec/deviceSelector/pool: [<a/*126>a, <a/*126>aa, a//b], /spec/taint/effect: [None, NoExecute]}
  - by: [status]
    each:
      /status/conditions: &conditions
      - {times: 8, item: &condition {type: "T#", status: "True", reason: R, lastTransitionTime: "2010-01-01T00:00:00Z"}}
      - {times: 9, item: *condition}

resourceclaims.v1.resource.k8s.io:
  a:
  - under: /spec/devices
    with: {constraints: null, config: null}
    each:
      requests: [{times: 32, item: &request {name: "r#", exactly: {deviceClassName: c}}}, {times: 33, item: *request}]
      requests/1/firstAvailable: [{times: 8, item: &other {name: "t#", deviceClassName: c}}, {times: 9, item: *other}]
      requests/0/firstAvailable: [{times: 9, item: *other}]
      requests/0/exactly/tolerations:
      - {times: 16, item: {operator: Exists}}
      - {times: 17, item: {operator: Exists}}
      - [{operator: Exists, value: v}]
      - [{key: k, effect: None}]
      requests/1/firstAvailable/0/tolerations: [{times: 17, item: {operator: Exists}}]
  - under: /spec/devices
    each:
      constraints: [{times: 32, item: {matchAttribute: a/b}}, {times: 33, item: {matchAttribute: a/b}}]
      constraints/0/requests: [[s/t], [s/t/u], [s/], [r/t], [r, r], {times: 33, item: r}]
      constraints/0/matchAttribute: [/a, a/, a/b/c, a/<b*32>, a/<b*33>, <a*64>/b, A/_]
      constraints/0/distinctAttribute: [a/b, b]
  - {by: [status], each: {/status/allocation: [null], /status/reservedFor: [[{uid: u}]]}}
  - by: [status]
    each:
      /status/reservedFor: [{times: 256, item: &user {resource: pods, name: p, uid: "u#"}}, {times: 257, item: *user}]
  - by: [status]
    old: {/metadata/deletionTimestamp: "2010-01-01T00:00:00Z", /metadata/finalizers: [example.com/a]}
    each: {/status/reservedFor/0/uid: [u, v], /status/reservedFor: [null]}
  - by: [status]
    under: /status/devices
    with: {"": [{driver: d.example.com, pool: p, device: d}]}
    each:
      0/conditions: *conditions
      0/data: [{a: <a*10232>}, {a: <a*10233>}, []]
      0/shareID: &shares [aaaaaaaa-2222-3333-4444-555555555555, AAAAAAAA-2222-3333-4444-555555555555, x]
      0/networkData/interfaceName: [<a*256>, <a*257>]
      0/networkData/hardwareAddress: [<a*128>, <a*129>]
      0/networkData/ips:
      - {times: 16, item: 192.0.2.#/24}
      - {times: 17, item: 192.0.2.#/24}
      - ["2001:db8::1/64"]
      - ["2001:DB8::1/64"]
      - ["::ffff:192.0.2.1/120"]
      - [192.0.2.1]
      - [192.0.2.1/024]
  - by: [status]
    under: /status/allocation/devices
    old: {/status/allocation: null, /status/reservedFor: null}
    with: {results: [&result {request: r, driver: d, pool: p, device: d}]}
    each:
      results: [{times: 32, item: *result}, {times: 33, item: *result}]
      results/0/request: [s/t, s/t/u, x]
      results/0/shareID: *shares
      results/0/tolerations: [[{key: k}], [{operator: Exists}], {times: 17, item: {operator: Exists}}]
      results/0/bindingConditions: [[a]]
      results/0/skipNodeOperations: [[NodePrepareResources]]
      config:
      - [*config]
      - [{source: x, opaque: {driver: d, parameters: {}}}]
      - {times: 64, item: &given {source: FromClass, requests: [r], opaque: {driver: d, parameters: {}}}}
      - {times: 65, item: *given}
      /status/allocation/nodeSelector: [{}, &nodes {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}]

resourceslices.v1.resource.k8s.io:
  a:
  - under: /spec/devices
    each:
      "":
      - {times: 128, item: {name: "d#"}}
      - {times: 129, item: {name: "d#"}}
      - {times: 64, item: &counting {name: "d#", consumesCounters: [{counterSet: s, counters: {c: {value: "1"}}}]}}
      - {times: 65, item: *counting}
      0/attributes:
      - {times: 31, entry: &attribute {"a#": {int: 1}}}
      - {times: 32, entry: *attribute}
      - {times: 49, entry: *attribute}
      - {a: {int: 1, bool: true}}
      - {a: {ints: []}}
      - {/a: {int: 1}}
      - {a/: {int: 1}}
      - {a/b/c: {int: 1}}
      0/attributes/model/string: [<a*64>, <a*65>]
      0/attributes/release/version: [1.2.3-<a*58>, 1.2.3-<a*59>, 1.2.3-0a.1+01, 1.2.3-01, 01.2.3, v1.2.3]
      0/taints:
      - {times: 16, item: &taint {key: a, effect: None, timeAdded: "2010-01-01T00:00:00Z"}}
      - {times: 17, item: *taint}
      0/consumesCounters:
      - {times: 2, item: &consumed {counterSet: "s#", counters: {c: {value: "1"}}}}
      - {times: 3, item: *consumed}
      - [{counterSet: s, counters: {times: 32, entry: &counter {"c#": {value: "1"}}}}]
      - [{counterSet: s, counters: {times: 33, entry: *counter}}]
  - under: /spec
    with: {devices: null}
    each:
      sharedCounters: [{times: 8, item: &set {name: "s#", counters: {c: {value: "1"}}}}, {times: 9, item: *set}]
  - under: /spec/devices/0
    with: {bindingConditions: [a]}
    each: {bindingFailureConditions: [[b], [a], [b, b], [b, c, d, e], [b, c, d, e, f]]}
  - under: /spec/devices/0
    with: {/spec/nodeName: null, /spec/perDeviceNodeSelection: true}
    each: {nodeName: ["", n1], allNodes: [false, true], nodeSelector: [*nodes]}
  - {under: /spec/devices/0, with: {/spec/nodeName: null, /spec/perDeviceNodeSelection: true, nodeName: n1, allNodes: true}}
  - under: /spec/devices/0/capacity/memory
    with: {/spec/devices/0/allowMultipleAllocations: true, value: "100"}
    each:
      requestPolicy:
      - {default: "200"}
      - {validValues: ["1"]}
      - {validRange: {min: "1"}}
      - {default: "1", validValues: ["1"], validRange: {min: "1"}}
      - {default: "1", validValues: ["1", 1500m, "100"]}
      - {default: "1", validValues: ["2", "1"]}
      - {default: "1", validValues: ["1", "2", "1"]}
      - {default: "1", validValues: ["1", "101"]}
      - {default: "1", validValues: ["2"]}
      - {default: "1", validValues: {times: 10, item: "#"}}
      - {default: "1", validValues: {times: 11, item: "#"}}
      - {default: "1", validRange: {}}
      - {default: "101", validRange: {min: "101"}}
      - {default: "1", validRange: {min: "2"}}
      - {default: "2", validRange: {min: "2", max: "1"}}
      - {default: "1", validRange: {min: "1", max: "101"}}
      - {default: "1", validRange: {min: "1", max: "100", step: "99"}}
      - {default: "1", validRange: {min: "1", step: "100"}}
      - {default: "1", validRange: {min: "1", step: "0"}}
      - {default: "2", validRange: {min: "1", step: "2"}}
      - {default: "1", validRange: {min: "1", max: "4", step: "2"}}
      - {default: "1", validRange: {min: 500m, step: 250m}}
      - {default: "1", validRange: {min: 500m, step: 300m}}
      - {default: "1", validRange: {min: 500m, step: 1u}}
      - {default: 500m, validRange: {min: "0", step: "1"}}
      - {default: "1", validRange: {min: "-1", step: "1"}}
      - {default: "1", validRange: {min: "-1"}}
      - {default: "1", validRange: {min: -500m, step: 500m}}
  - under: /spec/devices/0/capacity/memory
    with: {/spec/devices/0/allowMultipleAllocations: true, value: 9E}
    each:
      requestPolicy:
      - {default: 9E, validRange: {min: "0", step: "3"}}
      - {default: 9E, validRange: {min: "0", step: "7"}}
      - {default: 10E, validRange: {min: "0", step: "1"}}
