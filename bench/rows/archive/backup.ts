import { createHash } from "node:crypto";
import { once } from "node:events";
import { createReadStream, createWriteStream } from "node:fs";
import { mkdir, readdir, rm, stat } from "node:fs/promises";
import { request } from "node:http";
import type { ClientRequest, IncomingMessage } from "node:http";
import { join } from "node:path";
import type { Readable, Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { AwsV4Signer } from "aws4fetch";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, rateOf } from "../../support/statistics.ts";
import { Bucket, BUCKET_NOTE, fill, proglog, withoutSeaweed } from "./bucket.ts";

const GOAL = { is: ">=", bound: 0.5 } as const;
const CHUNK = { highWaterMark: 1024 * 1024 };

interface SegmentFile {
  readonly name: string;
  readonly sizeBytes: number;
}

/** Where the plain copy keeps the files. */
interface Place {
  put(file: SegmentFile, content: Readable): Promise<void>;
  get(file: SegmentFile): Promise<Readable>;
}

async function run(context: RowContext): Promise<RowResult[]> {
  const missing = withoutSeaweed("backup and restore");
  if (missing !== undefined) return missing;
  const { directory, quick } = context;
  await using bucket = await Bucket.start();
  await using server = await AgentServer.start(directory);
  await fill(server.address, quick ? 150e6 : 500e6);
  const segments = join(directory, "data", "logs", "default");
  const files = await segmentFiles(segments);
  const megabytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) / 1e6;
  const pairs = quick ? 1 : 3;
  const restored = join(directory, "restored");

  const measure = async (
    named: { readonly name: string; readonly to: string; readonly from: string },
    location: (round: number) => Promise<string>,
    place: Place,
  ): Promise<RowResult[]> => {
    let last = "";
    const backup = await inPairs(
      pairs,
      async (round) => {
        last = await location(round);
        return rateOf(megabytes, () => proglog("backup", last, "--address", server.address));
      },
      () =>
        rateOf(megabytes, async () => {
          for (const file of files) await place.put(file, read(segments, file));
        }),
    );
    const intoEmpty = (work: () => Promise<unknown>) => async (): Promise<number> => {
      await emptied(restored);
      return rateOf(megabytes, work);
    };
    const restore = await inPairs(
      pairs,
      intoEmpty(() => proglog("restore", last, "--data-dir", restored)),
      intoEmpty(async () => {
        for (const file of files) await copy(await place.get(file), write(restored, file));
      }),
    );
    const how = (copies: string): string =>
      `${Math.round(megabytes)} MB in records of 1,000 B, with the start of the command; the limit is Node ` +
      `copying the server's ${files.length} segment files, one after another and with SHA-256, ${copies}`;
    const unit = "MB/s";
    const { name, to, from } = named;
    const back = `${from} into a directory, with an fsync for each`;
    return [
      ratedAgainst({ row: `backup to ${name}`, unit, note: how(to) }, backup, GOAL),
      ratedAgainst({ row: `restore from ${name}`, unit, note: how(back) }, restore, GOAL),
    ];
  };

  const copies = await emptied(join(directory, "copies"));
  const to = "to another directory of the same disk, with an fsync for each";
  return [
    ...(await measure(
      { name: "S3", to: `by one PUT each to ${BUCKET_NOTE}`, from: "by one GET each from there" },
      (round) => Promise.resolve(bucket.location(`backup-${round}`)),
      inBucket(bucket),
    )),
    ...(await measure(
      { name: "a directory", to, from: "from there" },
      () => emptied(join(directory, "backup")),
      {
        put: (file, content) => copy(content, write(copies, file)),
        get: (file) => Promise.resolve(read(copies, file)),
      },
    )),
  ];
}

async function segmentFiles(directory: string): Promise<SegmentFile[]> {
  const names = (await readdir(directory)).filter((name) => name.endsWith(".log"));
  const sizeOf = async (name: string): Promise<number> => (await stat(join(directory, name))).size;
  return Promise.all(names.map(async (name) => ({ name, sizeBytes: await sizeOf(name) })));
}

async function emptied(directory: string): Promise<string> {
  await rm(directory, { recursive: true, force: true });
  await mkdir(directory);
  return directory;
}

function read(directory: string, { name, sizeBytes }: SegmentFile): Readable {
  return createReadStream(join(directory, name), { ...CHUNK, end: sizeBytes - 1 });
}

function write(directory: string, { name }: SegmentFile): Writable {
  return createWriteStream(join(directory, name), { ...CHUNK, flush: true });
}

async function copy(from: Readable, to: Writable): Promise<void> {
  const hash = createHash("sha256");
  from.on("data", (chunk: Buffer) => hash.update(chunk));
  await pipeline(from, to);
  hash.digest();
}

function inBucket({ endpoint, seaweed }: Bucket): Place {
  const call = async (
    method: string,
    { name, sizeBytes }: SegmentFile,
    send: (to: ClientRequest) => unknown,
  ): Promise<IncomingMessage> => {
    const { url, headers } = await new AwsV4Signer({
      method,
      url: `${endpoint}/${seaweed.bucket}/copies/${name}`,
      accessKeyId: seaweed.env["AWS_ACCESS_KEY_ID"] ?? "",
      secretAccessKey: seaweed.env["AWS_SECRET_ACCESS_KEY"] ?? "",
      service: "s3",
      region: "us-east-1",
    }).sign();
    if (method === "PUT") headers.set("content-length", String(sizeBytes));
    const sent = request(url, { method, headers: Object.fromEntries(headers) });
    const [answered] = await Promise.all([once(sent, "response"), send(sent)]);
    const [answer] = answered as [IncomingMessage];
    if (answer.statusCode !== 200) throw new Error(`${method} ${name}: ${answer.statusCode}`);
    return answer;
  };
  return {
    put: async (file, content) =>
      void (await call("PUT", file, (to) => copy(content, to))).resume(),
    get: (file) => call("GET", file, (to) => to.end()),
  };
}

export const row: Row = { run };
