// Does one job with the JavaScript client, as cases.txt describes it: client.mjs JOB.
import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import * as k8s from '@kubernetes/client-node';

const name = 'javascript';
const namespace = 'default';
const config = new k8s.KubeConfig();
config.loadFromDefault();

const jobs = {
  async watch() {
    const api = config.makeApiClient(k8s.CoreV1Api);
    const { resourceVersion } = (await api.listNamespacedConfigMap({ namespace })).metadata;
    await api.createNamespacedConfigMap({ namespace, body: { metadata: { name }, data: { step: '1' } } });
    const next = {
      ADDED: () => api.patchNamespacedConfigMap({ name, namespace, body: [{ op: 'replace', path: '/data/step', value: '2' }] }),
      MODIFIED: () => api.deleteNamespacedConfigMap({ name, namespace }),
      DELETED: () => process.exit(),
    };
    await new k8s.Watch(config).watch(
      `/api/v1/namespaces/${namespace}/configmaps`,
      { resourceVersion, fieldSelector: `metadata.name=${name}` },
      (type, map) => {
        console.log(type, map.data.step);
        next[type]();
      },
      (error) => {
        throw new Error('the watch has ended', { cause: error });
      },
    );
  },

  async exec() {
    const { stdin, stdout, stderr } = process;
    await new k8s.Exec(config).exec(namespace, 'web', 'httpd', ['sh'], stdout, stderr, stdin, false, (status) => {
      process.exitCode = Number(status.details?.causes.find((cause) => cause.reason === 'ExitCode').message ?? 0);
    });
  },

  async forward() {
    const input = new PassThrough();
    const socket = await new k8s.PortForward(config).portForward(namespace, 'web', [8080], process.stdout, process.stderr, input);
    input.write('GET /numbers HTTP/1.0\r\n\r\n');
    await once(socket, 'close');
  },

  async apply() {
    const api = k8s.KubernetesObjectApi.makeApiClient(config);
    for (const [manager, force] of [['first', false], ['second', false], ['second', true]]) {
      const body = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: `${name}-applied`, namespace }, data: { owner: manager } };
      try {
        const applied = await api.patch(body, undefined, undefined, manager, force, k8s.PatchStrategy.ServerSideApply);
        console.log(applied.data.owner, ...applied.metadata.managedFields.map((entry) => entry.manager));
      } catch (error) {
        if (!(error instanceof k8s.ApiException)) throw error;
        console.log(error.code);
      }
    }
  },
};
await jobs[process.argv[2]]();
