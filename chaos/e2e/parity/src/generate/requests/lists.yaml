# Pages, past versions and watches of objects whose labels change. `${start}` is the version after the setup.
name: Lists

words:
  all: ["/api/v1/namespaces/@namespace@/secrets"]
  name: [a, b, c, d]
  filter: ["", labelSelector=t=x, "labelSelector=!t", fieldSelector=type=x, fieldSelector=metadata.name!=b]
  selector: ["@filter@", "@filter@", fieldSelector=metadata.name=b]
  # With a selector, either server may add an empty last page.
  page: [limit=1, limit=2, limit=3, "limit=9&@filter@", "limit=9&@filter@"]
  past: ["resourceVersion=${start}&resourceVersionMatch=Exact", "resourceVersion=${start}"]
  watch: ["@all@?watch=1&@selector@", "@all@?watch=1&@selector@", "/api/v1/watch/namespaces/@namespace@/secrets/b?@selector@"]
  form: ["", "", "Accept: application/json;as=Table;g=meta.k8s.io;v=v1", "Accept: application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"]
  saving: ["Save: next /metadata/continue"]

parts:
  - &metadata {namespace!: "@namespace@", labels: {t!: {any: [x, y]}}}
  - &secret {apiVersion!: v1, kind!: Secret, type: x}

needs:
  - [secrets, {<<: *secret, metadata!: {<<: *metadata, name!: a}}]
  - [secrets, {<<: *secret, metadata!: {<<: *metadata, name!: b}}]
  - [secrets, {<<: *secret, metadata!: {<<: *metadata, name!: c}}]

requests:
  create: {line: "POST @all@?fieldManager=one", body: {<<: *secret, metadata!: {<<: *metadata, name!: "@name@"}}}
  label:
    line: PATCH @all@/@name@?fieldManager=one
    headers: "Content-Type: application/merge-patch+json"
    body: {metadata!: {labels!: {t!: {any: [x, y, null]}}}}
  delete: {line: "DELETE @all@/@name@"}
  delete a page: {line: "DELETE @all@?dryRun=All&@page@"}
  first page: {line: "GET @all@?@page@", headers: "@saving@"}
  next page: {line: "GET @all@?continue=${next}&@page@", headers: "@saving@"}
  past page: {line: "GET @all@?@past@&@page@", headers: "@saving@"}
  watch: {line: "GET @watch@&resourceVersion=${start}&timeoutSeconds=1", headers: "@form@"}
