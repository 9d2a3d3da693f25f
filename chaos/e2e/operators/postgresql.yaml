apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: db}
spec:
  instances: 2
  imageName: keelstone.local/postgresql:15
  storage: {size: 1Gi}
  postgresql:
    parameters: {jit: "off"} # the image has no compiler for queries
