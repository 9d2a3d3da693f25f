# Services, their endpoints, and the group networking.k8s.io. Nothing is sent to any of these addresses.
services.v1:
  a:
  - by: [create, update]
    under: /spec/externalIPs
    each:
      "0": &addresses [0.0.0.0, 0.0.0.1, 126.255.255.255, 127.0.0.2, 128.0.0.0, 169.254.0.1, 169.255.0.1, 224.0.0.251, 224.0.1.1, 255.255.255.255, 010.0.0.1,
        "::", "::1", "::2", "fe80::1", "febf::1", "fec0::1", "ff02::1", "ff12::1", "ff05::1", "::ffff:127.0.0.1", "::ffff:1.2.3.4", "2001:DB8::1"]
  - each:
      /spec/loadBalancerSourceRanges/0: &ranges [0.0.0.0/0, " 10.0.0.0/8 ", 10.0.0.1/32, 10.0.0.1/8, 10.0.0.0/33, 010.0.0.0/8, 10.0.0.0/08, 10.0.0.0/+8,
        "::/0", "FD00::/8", "fd00::1/8", "::ffff:1.2.3.0/120"]
      /metadata/annotations:
      - {service.kubernetes.io/topology-mode: Auto, service.kubernetes.io/topology-aware-hints: Auto}
      - {service.kubernetes.io/topology-mode: Auto, service.kubernetes.io/topology-aware-hints: auto}
  - with: {/spec/loadBalancerSourceRanges: null}
    each: {/metadata/annotations/service.beta.kubernetes.io~1load-balancer-source-ranges: [" ", "10.0.0.0/8, 11.0.0.0/8", "10.0.0.0/8,", x]}
  - under: /spec
    with: {externalTrafficPolicy: Local}
    each: {healthCheckNodePort: [65535, 65536]}
  - by: [update]
    old: {/spec/externalTrafficPolicy: Local, /spec/healthCheckNodePort: 30000}
    with: {/spec/healthCheckNodePort: 30001}
  - with: {/spec/ports/0/nodePort: 30000, /spec/ports/1/nodePort: 30000}
    each: {/spec/ports/1/protocol: [TCP, UDP]}
  - under: /spec
    with: {ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv4, IPv6], clusterIPs: [10.96.0.10, "fd00::1"]}
    by: [create, update]
    each:
      clusterIPs: [[10.96.0.10, "fd00::1"], [10.96.0.10, 10.96.0.11], [10.96.0.10, x], [10.96.0.10, "fd00::1", "fd00::2"], [10.96.0.11, "fd00::1"]]
      ipFamilies: [[IPv6, IPv4], [IPv4, IPv4], [IPv4, x]]
      ipFamilyPolicy: [x]
      clusterIP: [""]
  - by: [update]
    under: /spec
    old: {ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv4, IPv6], clusterIPs: [10.96.0.10, "fd00::1"]}
    each: {clusterIPs/1: ["fd00::2", null], ipFamilies/1: [null]}
  - by: [update]
    under: /spec
    old: {ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv4, IPv6], clusterIPs: [10.96.0.10, "fd00::1"]}
    with: {ipFamilyPolicy: SingleStack, ipFamilies: [IPv6], clusterIP: "fd00::1", clusterIPs: ["fd00::1"]}
  - {by: [update], with: {/spec/clusterIP: 10.96.0.11, /spec/clusterIPs: [10.96.0.11]}}
  - {by: [update], with: {/spec/ipFamilies: [IPv6]}}
  - {with: {/spec/clusterIP: None, /spec/clusterIPs: [None]}}
  - {by: [status], each: {/status/loadBalancer/ingress/1/hostname: [01.2.3.4]}}
  b:
  - each:
      /metadata/annotations/service.beta.kubernetes.io~1load-balancer-source-ranges: [""]
      /spec/clusterIPs: [[None, 10.96.0.1]]
  c:
  - under: /spec
    each: {externalName: [a., a.., .], ipFamilies: [[IPv4]], ipFamilyPolicy: [SingleStack]}
  - with: {/spec/clusterIP: 10.96.0.1, /spec/clusterIPs: [10.96.0.1]}

endpoints.v1:
  a:
  - {by: [create, update], each: {/subsets/0/addresses/0/ip: *addresses, /subsets/0/notReadyAddresses/0/ip: [127.0.0.1, 169.254.0.1]}}
  - by: [update]
    old: {/subsets/0/addresses/0/ip: 127.0.0.1}
    each: {/metadata/labels: [{a: b}], /subsets/0/ports/0/port: [81]}

endpointslices.v1.discovery.k8s.io:
  a:
  - {by: [create, update], each: {/endpoints/0/addresses/0: *addresses}}
  - {with: {/addressType: IPv6, /endpoints/1/addresses/0: "fd00::1"}, each: {/endpoints/0/addresses/0: *addresses}}
  - {with: {/addressType: FQDN}, each: {/endpoints/0/addresses/0: [a.b, a.b., a, "", <a*64>.b, 127.0.0.1]}}
  - each:
      /endpoints: [{times: 1000, item: {addresses: [10.0.0.1]}}, {times: 1001, item: {addresses: [10.0.0.1]}}]
      /ports: [{times: 20001, item: {}}]
  - {by: [update], old: {/endpoints/0/addresses/0: 127.0.0.1}, each: {/metadata/labels: [{a: b}], /endpoints/0/hostname: [b]}}

networkpolicies.v1.networking.k8s.io:
  a:
  - under: /spec/ingress/0/from/1/ipBlock
    with: {except: null}
    each: {cidr: *ranges, except: [[10.0.0.0/9], [10.0.0.0/8], [11.0.0.0/9], [10.1.0.1/16], ["::/9"]]}

servicecidrs.v1.networking.k8s.io:
  a:
  - {with: {/spec/cidrs: [10.0.0.0/8]}, each: {/spec/cidrs/0: *ranges}}
  - {each: {/spec/cidrs/1: [10.0.0.0/8, 10.0.0.1/8]}}
  - {by: [update], old: {/spec/cidrs: [10.0.0.0/8]}, each: {/spec/cidrs: [[10.0.0.0/8, "fd00::/112"], [11.0.0.0/8, "fd00::/112"], [10.0.0.0/8, 11.0.0.0/8]]}}

ipaddresses.v1.networking.k8s.io:
  10.9.9.9:
  - each: {/metadata/name: [010.0.0.1, "fd00::1", "FD00::1", "::ffff:1.2.3.4"]}

ingresses.v1.networking.k8s.io:
  a:
  - each:
      /spec/rules/0/host: [01.2.3.4, "*.*.a"]
      /spec/tls/0/hosts/0: ["*.a", "a*.b"]
      /spec/rules/0/http/paths/0/path: [/a//b, /a/.., /a/..b, /a%2F]
      /metadata/annotations/kubernetes.io~1ingress.class: [nginx, other]
  - {under: /spec/rules/0/http/paths/0, with: {pathType: ImplementationSpecific}, each: {path: [a, "", /a//b]}}

nodes.v1:
  n1:
  - {with: {/spec/podCIDR: null}, each: {/spec/podCIDRs/0: *ranges, /spec/podCIDRs: [[10.1.0.0/24, "fd00::/64"], [10.1.0.0/24, 10.2.0.0/24]]}}
