// Uses Testcontainers on the image in $IMAGE, and prints its results as JSON.
const { GenericContainer, Network, Wait } = require("testcontainers");

async function main() {
  const network = await new Network().start();
  const web = await new GenericContainer(process.env.IMAGE)
    .withNetwork(network)
    .withNetworkAliases("web")
    .withExposedPorts(80)
    .withCopyContentToContainer([{ content: "copied\n", target: "/tmp/copied" }])
    .withCommand(["sh", "-c", process.env.WEB_SERVER])
    .withHealthCheck({ test: ["CMD-SHELL", "wget -qO- 127.0.0.1"], interval: 200, retries: 100 })
    .withWaitStrategy(Wait.forAll([Wait.forHealthCheck(), Wait.forListeningPorts()]))
    .start();
  const page = async () => (await fetch(`http://${web.getHost()}:${web.getMappedPort(80)}/`)).text();
  const results = { page: await page() };
  await web.restart();
  results.restarted = await page();

  const client = await (await GenericContainer.fromDockerfile(".").build())
    .withNetwork(network)
    .withCommand(["sh", "-c", "echo ready; sleep 999"])
    .withWaitStrategy(Wait.forLogMessage("ready"))
    .start();
  results.copied = (await client.exec(["wget", "-qO-", "http://web/copied"])).stdout;
  results.built = (await client.exec(["cat", "/built"])).stdout;
  results.exit = (await client.exec(["sh", "-c", "exit 3"])).exitCode;
  await client.stop();
  await web.stop();
  await network.stop();
  console.log(JSON.stringify(results));
}

main();
