import java.net.URI;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.images.builder.ImageFromDockerfile;
import org.testcontainers.images.builder.Transferable;

/** Uses Testcontainers on the image in $IMAGE, and prints a line for each result. */
public class Jobs {
    static final String IMAGE = System.getenv("IMAGE");

    public static void main(String[] arguments) throws Exception {
        var built = new ImageFromDockerfile()
            .withFileFromString("Dockerfile", "FROM " + IMAGE + "\nRUN echo built >/built\n");
        try (var network = Network.newNetwork();
             var web = new GenericContainer<>(IMAGE);
             var client = new GenericContainer<>(built)) {
            web.withNetwork(network)
                .withNetworkAliases("web")
                .withExposedPorts(80)
                .withCopyToContainer(Transferable.of("copied\n"), "/tmp/copied")
                .withCommand("sh", "-c", System.getenv("WEB_SERVER"))
                .start();
            client.withNetwork(network)
                .withCommand("sh", "-c", "echo ready; sleep 999")
                .waitingFor(Wait.forLogMessage("ready\n", 1))
                .start();
            var page = URI.create("http://" + web.getHost() + ":" + web.getMappedPort(80) + "/");
            System.out.print(new String(page.toURL().openStream().readAllBytes()));
            System.out.print(client.execInContainer("wget", "-qO-", "http://web/copied").getStdout());
            System.out.print(client.<String>copyFileFromContainer("/built", in -> new String(in.readAllBytes())));
            System.out.println(client.execInContainer("sh", "-c", "exit 3").getExitCode());
        }
    }
}
