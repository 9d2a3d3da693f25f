# The many ways to write a quantity, a time, an address, a schedule, and a value in JSON or YAML.
name: Spellings

words:
  in: ["v1/namespaces/@namespace@"]
  dry: ["dryRun=All&fieldManager=one"]
  amount: ["1", "0", "1.5", "1.0", "-0", ".5", "0.25", "1000", "1024", "1536", " 1", "1_0"]
  unit: ["", "", k, M, T, Ki, Mi, Gi, e3, E2, e-1, e, K, mi, " Mi"]
  date: ["2024-02-29", "2024-02-29", "2023-02-29", "0001-01-01", "1969-12-31", "2024-2-9"]
  time: ["@date@T@hour@@fraction@@offset@", "@date@T@hour@@fraction@@offset@", "@date@t01:02:03z", "@date@"]
  hour: ["01:02:03", "01:02:03", "00:00:00", "1:02:03", "23:59:60", "24:00:00"]
  fraction: ["", "", ".123456", ".123456", ".5", ".123456789", ",123456"]
  offset: [Z, Z, "+02:00", "-00:30", "+0200", "+24:00", ""]
  ip: [10.1.2.3, 10.0.0.0, 010.1.2.3, 1.2.3, "::ffff:10.1.2.3", "2001:db8::", "2001:DB8::1", "2001:db8:0:0::1", "2001:db8::1%e"]
  mask: [/8, /0, /32, /33, /64, /128, /08, ""]
  schedule: ["@cron@ @every@ @every@ @every@ @every@", "* * @cron@ * *", "* * * @cron@ *", "* * * * @cron@", "@named@"]
  every: ["*", "*", "1", "?"]
  cron: ["@range@", "@range@", "@range@,@range@", "@range@/@step@", "@step@-@step@"]
  range: ["*", "?", "@step@", "@step@", 1-5, "*-5", mon-FRI, 1-2-3]
  step: ["1", "0", "7", "12", "31", "60", "+1", "01", jan, sun, L, ""]
  named: ["@daily", "@Daily", "@daily ", "@reboot", "@every 1h", "@every 1", "@every -1s", "TZ=UTC * * * * *", " *  * * *\t* ", "* * * * * *"]
  share: ["1%", "0%", "100%", "101%", "+1%", "01%", "1.5%", "1", "%", ""]
  bytes: [YQ==, YQ, YR==, "", Y_-a, "Y\nQ==", "Y Q==", YQ==YQ==]
  json: ["1", "-0", "1.0", "1e2", "1E400", "01", "1.", "9223372036854775808", "0.1e-7", "NaN", "True", "[1,]", "'a'", '"\u00e9"', '"\ud83d\ude00"', '"\u0000"', '"\x41"', "\"a\tb\"", "null"]
  yaml: ["@scalar@", "@scalar@", "@scalar@", "{@scalar@: 1}", "@tag@ @scalar@", "@structure@"]
  scalar: [a, "y", "No", "oN", "OFF", "TRUE", "~", "Null", "010", "08", "0o17", "0x1F", "-0b11", "1_000", "+1", "1.0", "1e3", "1.e3", ".5", "-.inf", ".NaN", "1:30", "2024-02-29", "2024-02-29T01:02:03Z", "9223372036854775808", "=", "'1'", '"\x41\_"', "a #b", "a#b"]
  tag: ["!!str", "!!int", "!!float", "!!bool", "!!null", "!own", "!"]
  structure: ["[&x {a: 1}, *x]", "[&x {a: 1, b: 1}, {<<: *x, a: 2}]", "[&x {a: 1}, {a: 2, <<: *x}]", "{<<: [{a: 1}, {a: 2}]}", "{'<<': 1}", "*missing", "{a, b: }", "[a: 1]", "{a:1}", "{[a]: 1}", "{a: 1, a: 2}", "!!binary YQ==", "|+\n    a\n\n  l: 1", ">-\n    a\n    b\n\n     c", "a\n    b", "'a\nb'", "[a,\nb]", "a: b", "\t1", "1\n---\nother: 1", "1\n...\n["]

parts:
  - &a {metadata!: {name!: a}}

needs: []

requests:
  quantity: {line: "POST /api/@in@/resourcequotas?@dry@", body: {<<: *a, spec!: {hard!: {any: [{cpu!: "@amount@@unit@"}, {pods!: "@amount@@unit@"}]}}}}
  time: {line: "POST /api/v1/nodes?@dry@", body: {<<: *a, spec!: {taints!: [{key!: k, effect!: NoExecute, timeAdded!: "@time@"}]}}}
  precise time: {line: "POST /apis/coordination.k8s.io/@in@/leases?@dry@", body: {<<: *a, spec!: {renewTime!: "@time@"}}}
  network:
    line: POST /apis/networking.k8s.io/@in@/networkpolicies?@dry@
    body: {<<: *a, spec!: {ingress!: [{from!: [{ipBlock!: {cidr!: "@ip@@mask@", except: ["@ip@@mask@"]}}]}]}}
  address:
    line: POST /apis/discovery.k8s.io/@in@/endpointslices?@dry@
    body: {<<: *a, addressType!: {any: [IPv4, IPv6]}, endpoints!: [{addresses!: ["@ip@"]}]}
  schedule:
    line: POST /apis/batch/@in@/cronjobs?@dry@
    body: {<<: *a, spec!: {schedule!: "@schedule@", jobTemplate!: {spec!: {template!: {spec!: {restartPolicy!: Never, containers!: [{name!: c, image!: i}]}}}}}}
  percentage: {line: "POST /apis/policy/@in@/poddisruptionbudgets?@dry@", body: {<<: *a, spec!: {minAvailable!: "@share@"}}}
  bytes: {line: "POST /api/@in@/secrets?@dry@", body: {<<: *a, data!: {k!: "@bytes@"}}}
  JSON: {line: &raw "POST /apis/apps/@in@/controllerrevisions?@dry@", body: '{"metadata": {"name": "a"}, "data": {"k": [@json@]}}'}
  YAML: {line: *raw, headers: "Content-Type: application/yaml", body: "metadata: {name: a}\ndata:\n  k: @yaml@"}
  YAML in a string:
    line: PATCH /api/@in@/configmaps/a?@dry@
    headers: "Content-Type: application/apply-patch+yaml"
    body: "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  k: @yaml@"
