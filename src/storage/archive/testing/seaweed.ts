/** Starts SeaweedFS (the `weed` executable) as an S3 server for tests. */
import { automaticPort, KEYS, launchS3Server, type S3Server } from "./s3-server.ts";

const PORT_FLAGS = ["s3", "master", "volume", "filer"].flatMap((part) => [
  `${part}.port`,
  `${part}.port.grpc`,
]);

export type Seaweed = S3Server;

/** Resolves once the server accepts writes without delay, after about 17 s. Each volume holds 256 MiB. */
export async function launchSeaweed({
  volumesMax = 32,
  freePort = automaticPort,
}: { volumesMax?: number; freePort?: () => Promise<number> } = {}): Promise<Seaweed> {
  const credentials = [{ accessKey: KEYS.accessKeyId, secretKey: KEYS.secretAccessKey }];
  const identity = { name: "test", credentials, actions: ["Admin", "Read", "Write", "List"] };
  const chosen = new Set<number>();
  while (chosen.size < PORT_FLAGS.length) chosen.add(await freePort());
  const ports = [...chosen];
  return launchS3Server({
    program: "weed",
    args: [
      ...["-logtostderr", "server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
      ...["-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=256"],
      ...["-s3", "-s3.port.iceberg=0", "-s3.iam=false", "-s3.config=s3.json"],
      ...["-filer.localSocket=f.sock", "-s3.localSocket=s.sock"],
      ...[`-volume.max=${volumesMax}`, "-volume.preStopSeconds=0"],
      ...PORT_FLAGS.map((flag, at) => `-${flag}=${ports[at]}`),
    ],
    files: { "s3.json": JSON.stringify({ identities: [identity] }) },
    port: ports[0] as number,
  });
}
