# CEL expressions, regular expressions and formats. A dry run of a CRD checks its default with them.
name: Expressions

words:
  any: ["@bool@", "@bool@", "@bool@", "@int@", "@int@", "@uint@", "@double@", "@string@", "@string@", "@string@", "@list@", "@list@", "@time@", "@span@"]
  # Each type has its operations, and under one letter the operands. Kubernetes converts constants when it
  # compiles, so `[…][self.zero]` hides them.
  x: ["@i@", "@u@", "@d@", "@s@", "@b@", "@l@", "@m@", "null", "b'a'", "@t@", "@p@"]
  key: ["@i@", "@u@", "@s@", "@b@"]
  b: ["true", "false", "(1 / self.zero > 0)", "(@bool@)"]
  bool:
    - "@b@ && @b@ || !@b@"
    - "@i@ @order@ @u@"
    - "@d@ @order@ @i@"
    - "@u@ @order@ @d@"
    - "@s@ @order@ @s@"
    - "@x@ @order@ @x@"
    - "dyn(@x@) @order@ @x@"
    - "dyn(@x@) in [@l@][self.zero]"
    - "dyn(@key@) in @m@"
    - "type(@x@) == type(@x@)"
    - "bool([@s@][self.zero])"
    - "@s@.contains(@s@)"
    - "@l@.@quantifier@(v, dyn(v) == @x@ || @b@)"
    - "@m@.@quantifier@(k, v, dyn(v) @order@ @i@)"
    - "@l@.isSorted()"
    - "sets.@relation@(@l@, dyn(@l@))"
    - "optional.ofNonZeroValue(@x@).hasValue()"
    - "isURL('@url@')"
    - "ip.isCanonical('@ip@')"
    - "ip('@ip@').@scope@()"
    - "cidr('@ip@@mask@').containsIP('@ip@')"
    - "cidr('@ip@@mask@').containsCIDR('@ip@@mask@')"
    - "isSemver('@version@', @b@)"
    - "isQuantity('@amount@@unit@')"
    - "quantity('3@unit@').isInteger()"
    - "format.@named@().validate(r'@text@').hasValue()"
  i: ["1", "0", "2", "3", "-1", "self.zero", "9007199254740993", "9223372036854775807", "-9223372036854775808", "(@int@)"]
  int:
    - "@i@ @operator@ @i@"
    - "int([@x@][self.zero])"
    - "int(['@number@'][self.zero])"
    - "size(@s@)"
    - "@s@.@search@(@s@)"
    - "@s@.@search@(@s@, @i@)"
    - "@l@.@search@(dyn(@x@))"
    - "@t@.@part@(@zone@)"
    - "@p@.@part@()"
    - "[@i@, @i@][?@i@].orValue(7)"
    - "quantity('3@unit@').asInteger()"
    - "@q@.compareTo(@q@)"
    - "semver('@version@', true).compareTo(semver('@version@'))"
  u: [1u, 0u, 2u, 9223372036854775808u, 18446744073709551615u, "(@uint@)"]
  uint: ["@u@ @operator@ @u@", "uint([@x@][self.zero])", "uint(['@number@'][self.zero])"]
  d: ["1.0", "0.0", "-0.0", "-0.5", "2.5", "1234567.891", "1e-7", "1e21", "double('NaN')", "(@double@)"]
  double: ["@d@ @operator@ @d@", "double([@x@][self.zero])", "double(['@number@'][self.zero])", "quantity('1@unit@').asApproximateFloat()"]
  s: ["'a'", "''", "'abab'", "'b'", "' é€a '", "'A,b,,'", "'true'", "'T'", "'\\t\\\"\\x07\\u00a0'", self.text, "(@string@)"]
  string:
    - "@s@ + @s@.upperAscii().trim()"
    - "string([@x@][self.zero])"
    - "@s@.charAt(@i@)"
    - "@s@.substring(@i@)"
    - "@s@.substring(@i@, @i@)"
    - "@s@.replace(@s@, @s@, @i@)"
    - "@s@.split(@s@).join(@s@)"
    - "strings.quote(@s@)"
    - "'%@clause@'.format([@x@])"
    - "'%@clause@'.format([dyn(@x@)])"
    - "url('@url@').@piece@()"
    - "string(ip('@ip@'))"
    - "string(cidr('@ip@@mask@').masked())"
  l: ["[1, 2]", "[]", "[@i@, @i@, @i@]", "[@d@, @d@]", "[@s@, @s@]", "[@p@, @p@]", "[[1], [], [1, 2]]", "[dyn(@x@), dyn(@x@)]", "(@list@)"]
  list:
    - "@l@ + @l@"
    - "@l@.@rearrange@()"
    - "[@l@.@fold@()]"
    - "@l@.slice(@i@, @i@)"
    - "@l@.flatten(@i@)"
    - "@l@.filter(v, dyn(v) @order@ @x@)"
    - "@l@.transformList(i, v, i < @i@, v)"
    - "@l@.sortBy(v, string(v))"
    - "[?@l@.last()]"
    - "[dyn(@m@)[?@key@].orValue(0)]"
    - "[dyn(@l@)[@key@]]"
    - "[@m@.transformMap(k, v, [v])]"
    - "@s@.split(@s@, @i@)"
    - "[url('@url@').getQuery()]"
  m: ["{'a': 1}", "{}", "{@i@: @i@, @i@: 2}", "{@s@: @x@}", "{1u: 1}", "{true: 2}"]
  t: ["timestamp(0)", "timestamp('2024-02-29T23:30:00.5Z')", "timestamp('2024-12-31T01:00:00+02:00')", "timestamp('9999-12-29T23:59:59Z')", "(@time@)"]
  time: ["@t@ + @p@", "@t@ - @p@", "timestamp([@i@][self.zero])", "timestamp('@date@T01:02:03.5-07:00')"]
  p: ["duration('1s')", "duration('0')", "duration('-1.5ms')", "duration('25h1m1.5s')", "duration('2562047h')", "(@span@)"]
  span: ["@p@ + @p@", "@p@ - @p@", "@t@ - @t@", "duration('@amount@@period@')"]
  q: ["quantity('@amount@@unit@')", "quantity('@amount@@unit@')", "quantity('@amount@@unit@').add(@q@)", "@q@.sub(3)"]

  order: ["==", "!=", "<", ">="]
  operator: [+, "-", "*", /, "%"]
  quantifier: [all, exists, exists_one]
  relation: [contains, equivalent, intersects]
  search: [indexOf, lastIndexOf]
  rearrange: [reverse, sort, distinct, flatten]
  fold: [min, max, sum]
  clause: [s, d, f, .0f, .2f, e, .1e, x, X, o, b, "%", z]
  part: [getHours, getMinutes, getSeconds, getMilliseconds, getFullYear, getMonth, getDayOfYear, getDayOfMonth, getDate, getDayOfWeek]
  zone: ["", "'UTC'", "''", "'+05:30'", "'-00:30'", "'2:5'", "'25:00'", "'Asia/Tokyo'", "'x'"]
  scope: [isUnspecified, isLoopback, isLinkLocalMulticast, isLinkLocalUnicast, isGlobalUnicast]
  piece: [getScheme, getHost, getHostname, getPort, getEscapedPath]
  named: [dns1123Label, dns1123Subdomain, dns1035LabelPrefix, dns1123SubdomainPrefix, qualifiedName, labelValue, uri, uuid, byte, date, datetime]

  number: ["@amount@", "1e3", "0x10", " 1", inf, "-0", "1e400", "9223372036854775808"]
  amount: ["1", "0", "2", "1.5", "1.0", "-1", "+1", ".5", "1.", "0.001", "007", "1000", "1024"]
  unit: ["", "", m, n, k, M, Ki, Gi, e3, e-3, K]
  period: [s, ms, µs, h, h30m, "", d, " days", w]
  date: ["2024-02-29", "2024-02-29", "2023-02-29", "0001-01-01", "0000-12-31", "2024-2-9"]
  clock: ["T@hour@@offset@", "T@hour@@offset@", "T@hour@@offset@", "t@hour@z", " @hour@Z", ""]
  hour: ["01:02:03", "01:02:03", "01:02:03.1234567891", "01:02:03,5", "1:02:03", "23:59:60", "24:00:00", "01:02"]
  offset: [Z, Z, "+02:00", "-00:00", "+0200", "+24:00", ""]
  ip: [10.1.2.3, 10.0.0.0, 0.0.0.0, 127.0.0.1, 169.254.0.1, 224.0.0.1, 255.255.255.255, 010.1.2.3, 1.2.3, "::", "::1", "::ffff:10.1.2.3", "::10.1.2.3", "fe80::1", "fe80::1%e", "ff02::1", "2001:DB8::", "1:0:0:2:0:0:0:3", "1:2:3:4:5:6:7::", "00001::"]
  mask: [/8, /0, /32, /33, /128, /08, /+8, ""]
  url: ["@scheme@@host@@port@@path@", "@scheme@@host@@port@@path@", "@path@"]
  scheme: ["https://", "https://", "HTTP://U:P@", "//", "a:", "1a://"]
  host: [a.example, A, a-, a_b, "a b", é.example, a%41, a..b, a.1, "[::1]", "[fe80::1%25e]", "[fe80::1%25%65%20]", "[fe80::1%25%2f]", "[fe80::1%25%c3%a9]", "[a]", "::1", ""]
  port: ["", "", ":80", ":", ":x"]
  path: ["", /, "/a b", /a%2Fb, /%zz, /é, "/a[b]*", "/?k=1&k=a+b&l", "?k=%zz&a;b=1", "/a#b", "#b", "*"]
  version: [1.2.3, 1.2.10, v1.2, "1", 01.2.3, 1.2.3-a.1, 1.2.3-a.b, 1.2.3-01, 1.2.3-1+b, 1.2-a, 1.2.3+, " 1.2.3"]
  bytes: [YQ==, YQ, YR==, "", Y_-a, "Y Q=="]
  uuid: [6ba7b810-9dad-41d1-80b4-00c04fd430c8, 6BA7B8109DAD31D100B400C04FD430C8]
  text: ["@host@", "@host@/@host@", "@url@", "@date@@clock@", "@bytes@", "@uuid@"]

  pattern: ["@flags@@term@@term@", "@flags@@term@", "@term@|@term@", "^@term@@term@$"]
  flags: ["", "", "", "(?i)", "(?U)", "(?sm)", "(?-i)"]
  term: ["@atom@", "@atom@", "@atom@@repeat@"]
  repeat: ["*", +, "?", "*?", "{2}", "{1,}", "{,2}", "{2,1}", "{ 1}", "{"]
  atom: [a, b, ., é, "]", "}", " ", "@escape@", "@escape@", "[@member@@member@]", "[@member@@member@@member@]", "[^@member@]", "(@group@@term@)", '\Qa.\E']
  escape: ['\d', '\w', '\W', '\s', '\S', '\b', '\B', '\A', '\z', '\Z', '\pL', '\p{Latin}', '\p{^Lu}', '\.', '\-', '\/', '\_', '\<', '\x61', '\x{e9}', '\141', '\1', '\e']
  member: [a, a-c, c-a, "-", "-", ., "^", "[", "]", "&&", "~~", "[:alpha:]", "[:^digit:]", "@escape@", "@escape@"]
  group: ["", "?:", "?i:", "?P<n>", "?<n>", "?P<1>", "?=", "?!"]

parts:
  - &create POST /apis/apiextensions.k8s.io/v1/customresourcedefinitions?dryRun=All&fieldManager=one
  # The comparison keeps the part of a message that follows U+00AB.
  - &value {rule!: "false", messageExpression!: "'\\u00ab%s'.format([dyn(@any@)])"}
  - &matches {rule!: "false", messageExpression!: "'\\u00ab%s'.format(['aab.A-é1 _[]&~^/<a{,2}'.findAll(r'@pattern@')])"}
  # Without a default, the types and the estimated cost decide.
  - &compiled
    type!: object
    properties!: {zero!: {type!: integer}, text!: {type!: string, maxLength: 9}}
    x-kubernetes-validations!: [{rule!: {any: ["@bool@", "dyn(@any@) != null", "self.text.matches(r'@pattern@')"]}}]
  - &evaluated
    <<: *compiled
    default!: {zero!: 0, text!: aé}
    x-kubernetes-validations!: [{any: [*value, *value, *value, *value, *matches]}]
  - &formatted
    any:
      - {type!: string, format!: {any: [ipv4, ipv6]}, default!: "@ip@"}
      - {type!: string, format!: cidr, default!: "@ip@@mask@"}
      - {type!: string, format!: duration, default!: "@amount@@period@"}
      - {type!: string, format!: date-time, default!: "@date@@clock@"}
      - {type!: string, format!: uri, default!: "@url@"}
      - {type!: string, format!: {any: [hostname, k8s-long-name]}, default!: "@host@"}
      - {type!: string, format!: {any: [byte, date, uuid, uuid3, uuid4]}, default!: "@text@"}
      - {type!: string, pattern!: "@pattern@", default!: {any: [a, ab, é, "-"]}}

needs: []

requests:
  evaluate:
    line: *create
    body:
      metadata!: {name!: things.expressions.example.com}
      spec!:
        group!: expressions.example.com
        scope!: Cluster
        names!: {kind!: Thing, plural!: things}
        versions!:
          - name!: v1
            storage!: true
            schema!: {openAPIV3Schema!: {type!: object, properties!: {spec!: {any: [*evaluated, *evaluated, *evaluated, *compiled, *formatted]}}}}
