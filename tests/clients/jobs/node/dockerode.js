// Uses dockerode on the image in $IMAGE, and prints its results as JSON.
const { PassThrough } = require("node:stream");
const { buffer, text } = require("node:stream/consumers");
const { finished } = require("node:stream/promises");
const Docker = require("dockerode");

const docker = new Docker();
const image = process.env.IMAGE;
const results = {};

async function follow(stream) {
  const events = await new Promise((resolve, reject) =>
    docker.modem.followProgress(stream, (error, all) => (error ? reject(error) : resolve(all))),
  );
  const failure = events.find((event) => event.error);
  if (failure) throw new Error(failure.error);
}

async function run(name, command, options = {}) {
  const output = new PassThrough();
  const [[status], printed] = await Promise.all([docker.run(name, command, output, options), text(output)]);
  return [status.StatusCode, printed];
}

async function useImages() {
  await follow(await docker.pull(image));
  for (const version of ["1", "2"]) {
    const name = `${image}-built-${version}`;
    const options = { t: name, version, nocache: true };
    await follow(await docker.buildImage({ context: ".", src: ["Dockerfile"] }, options));
    await follow(await docker.getImage(name).push({ authconfig: {} }));
    results[`builder${version}`] = await run(name, ["cat", "/built"]);
  }
}

async function useContainer() {
  const container = await docker.createContainer({ Image: image, Cmd: ["sleep", "999"] });
  await container.start();
  const archive = await buffer(await container.getArchive({ path: "/etc/group" }));
  await container.putArchive(archive, { path: "/tmp" });
  const exec = await container.exec({
    Cmd: ["sh", "-c", "cat; head -1 /tmp/group"], AttachStdin: true, AttachStdout: true,
  });
  const stream = await exec.start({ hijack: true, stdin: true });
  const output = new PassThrough();
  docker.modem.demuxStream(stream, output, output);
  stream.end("in\n");
  await finished(stream);
  results.exec = await text(output.end());
  results.hasStats = (await container.stats({ stream: false })).memory_stats.usage > 0;
  await container.remove({ force: true });
}

async function useService() {
  const ContainerSpec = { Image: image, Command: ["sleep", "999"], StopSignal: "KILL" };
  await docker.createService({ Name: "dockerode", TaskTemplate: { ContainerSpec } });
  results.services = (await docker.listServices()).map((service) => service.Spec.Name);
  await docker.getService("dockerode").remove();
}

async function main() {
  await useImages();
  await useContainer();
  await useService();
  results.autoRemoved = [];
  for (let round = 0; round < 10; round++) {
    const [code] = await run(image, ["sh", "-c", "exit 4"], { HostConfig: { AutoRemove: true } });
    results.autoRemoved.push(code);
  }
  console.log(JSON.stringify(results));
}

main();
