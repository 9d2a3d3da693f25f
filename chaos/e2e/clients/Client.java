import io.fabric8.kubernetes.api.model.ConfigMap;
import io.fabric8.kubernetes.api.model.ConfigMapBuilder;
import io.fabric8.kubernetes.api.model.ListOptionsBuilder;
import io.fabric8.kubernetes.client.KubernetesClient;
import io.fabric8.kubernetes.client.KubernetesClientBuilder;
import io.fabric8.kubernetes.client.KubernetesClientException;
import io.fabric8.kubernetes.client.Watcher;
import io.fabric8.kubernetes.client.WatcherException;
import java.net.InetAddress;
import java.net.Socket;
import java.util.concurrent.CompletableFuture;

/** Does one job with fabric8's client, as cases.txt describes it: Client.java JOB. */
public class Client {
    private static final String NAME = "fabric8";

    public static void main(String[] arguments) throws Exception {
        int status = 0;
        try (var client = new KubernetesClientBuilder().build()) {
            switch (arguments[0]) {
                case "watch" -> watch(client);
                case "exec" -> status = exec(client);
                case "forward" -> forward(client);
                case "apply" -> apply(client);
                default -> throw new IllegalArgumentException(arguments[0]);
            }
        }
        System.exit(status);
    }

    private static ConfigMap map(String name, String key, String value) {
        return new ConfigMapBuilder().withNewMetadata().withName(name).endMetadata().addToData(key, value).build();
    }

    private static void watch(KubernetesClient client) throws Exception {
        var maps = client.configMaps().inNamespace("default");
        var since = new ListOptionsBuilder().withResourceVersion(maps.list().getMetadata().getResourceVersion()).build();
        maps.resource(map(NAME, "step", "1")).create();
        var ended = new CompletableFuture<Void>();
        maps.withName(NAME).watch(since, new Watcher<>() {
            @Override
            public void eventReceived(Action action, ConfigMap map) {
                System.out.println(action + " " + map.getData().get("step"));
                switch (action) {
                    case ADDED -> maps.withName(NAME).edit(old -> old.edit().addToData("step", "2").build());
                    case MODIFIED -> maps.withName(NAME).delete();
                    default -> ended.complete(null);
                }
            }

            @Override
            public void onClose(WatcherException cause) {
                ended.completeExceptionally(cause);
            }
        });
        ended.get();
    }

    private static int exec(KubernetesClient client) throws Exception {
        var pod = client.pods().inNamespace("default").withName("web");
        try (var shell = pod.redirectingInput().writingOutput(System.out).writingError(System.err).exec("sh")) {
            System.in.transferTo(shell.getInput());
            shell.getInput().flush();
            return shell.exitCode().get();
        }
    }

    private static void forward(KubernetesClient client) throws Exception {
        var local = InetAddress.getLoopbackAddress();
        try (var tunnel = client.pods().inNamespace("default").withName("web").portForward(8080, local, 0);
                var socket = new Socket(local, tunnel.getLocalPort())) {
            socket.getOutputStream().write("GET /numbers HTTP/1.0\r\n\r\n".getBytes());
            socket.getInputStream().transferTo(System.out);
        }
    }

    private static void apply(KubernetesClient client) {
        apply(client, "first", false);
        apply(client, "second", false);
        apply(client, "second", true);
    }

    private static void apply(KubernetesClient client, String manager, boolean force) {
        var request = client.resource(map(NAME + "-applied", "owner", manager)).inNamespace("default").fieldManager(manager);
        try {
            var applied = (force ? request.forceConflicts() : request).serverSideApply();
            var managers = applied.getMetadata().getManagedFields().stream().map(entry -> entry.getManager()).toList();
            System.out.println(applied.getData().get("owner") + " " + String.join(" ", managers));
        } catch (KubernetesClientException error) {
            System.out.println(error.getCode());
        }
    }
}
