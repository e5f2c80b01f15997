import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { pipeline } from "node:stream";
import { Frames } from "../../../../src/protocols/kafka/frames.ts";
import { decodeRequestHeader, FETCH } from "../../../../src/protocols/kafka/messages/index.ts";
import { takeFrames } from "../../../../src/protocols/kafka/testing/take-frames.ts";
import { WireReader } from "../../../../src/protocols/kafka/wire.ts";

export interface FetchTap extends Disposable {
  readonly address: string;
  /** The latest fetch offset of each partition. */
  readonly positions: readonly number[];
}

/** A proxy that shows a consumer's positions, which some libraries do not expose. */
export async function tapFetches(kafkaPort: number): Promise<FetchTap> {
  const positions: number[] = [];
  const record = (frame: Buffer): void => {
    const reader = new WireReader(frame);
    const { apiKey, apiVersion } = decodeRequestHeader(reader);
    if (apiKey !== FETCH.key) return;
    for (const { partitions } of FETCH.decodeRequest(reader, apiVersion).topics) {
      for (const { partition, fetchOffset } of partitions) positions[partition] = fetchOffset;
    }
  };
  const proxy = createServer((client) => {
    const frames = new Frames();
    pipeline(client, connect(kafkaPort, "127.0.0.1"), client, () => undefined);
    client.on("data", (chunk: Buffer) => {
      for (const frame of takeFrames(frames, Buffer.from(chunk))) record(frame);
    });
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  return { address, positions, [Symbol.dispose]: () => void proxy.close() };
}
