apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.11}
nodeRegistration: {name: m1}
bootstrapTokens: [token: abcdef.0123456789abcdef]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: VERSION
encryptionAlgorithm: ALGORITHM
imageRepository: images.example.com
networking: {podSubnet: 10.244.0.0/16, serviceSubnet: 10.112.0.0/12}
etcd: {local: {dataDir: ETCD_DATA}}
apiServer:
  certSANs: [api.example.com]
  extraArgs:
  - {name: encryption-provider-config, value: /etc/kubernetes/pki/encryption.yaml}
  - {name: service-node-port-range, value: 20000-20999}
  - {name: event-ttl, value: 2h}
