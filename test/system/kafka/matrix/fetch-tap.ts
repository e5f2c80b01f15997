import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { Socket } from "node:net";
import { pipeline } from "node:stream";
import { Frames } from "../../../../src/protocols/kafka/frames.ts";
import {
  decodeRequestHeader,
  decodeResponseHeader,
  FETCH,
} from "../../../../src/protocols/kafka/messages/index.ts";
import { takeFrames } from "../../../../src/protocols/kafka/testing/take-frames.ts";
import { WireReader } from "../../../../src/protocols/kafka/wire.ts";

export type FetchResponse = ReturnType<typeof FETCH.decodeResponse>;

/**
 * A proxy in front of a server's Kafka port. It shows what libraries do not expose: a consumer's positions, and which
 * server responded to it.
 */
export class FetchTap implements Disposable {
  readonly address: string;
  /** The latest fetch offset of each partition. */
  readonly positions: number[] = [];
  onResponse: (clientId: string, response: FetchResponse) => void = () => undefined;
  readonly #port: number;
  readonly #target: { readonly host: string; readonly port: number };
  readonly #proxy = createServer({ noDelay: true }, (client) => this.#accept(client));

  constructor(port: number, host: string, kafkaPort: number) {
    this.address = `127.0.0.1:${port}`;
    this.#port = port;
    this.#target = { host, port: kafkaPort };
  }

  async listen(): Promise<void> {
    await once(this.#proxy.listen(this.#port, "127.0.0.1"), "listening");
  }

  /** Refuses new connections until the next `listen`, as the port of a stopped server does. */
  close(): void {
    this.#proxy.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #accept(client: Socket): void {
    const server = connect({ ...this.#target, noDelay: true });
    const fetches = new Map<number, ReturnType<typeof decodeRequestHeader>>();
    pipeline(client, server, client, () => undefined);
    onFrames(client, (frame) => {
      const reader = new WireReader(frame);
      const header = decodeRequestHeader(reader);
      if (header.apiKey !== FETCH.key) return;
      fetches.set(header.correlationId, header);
      for (const { partitions } of FETCH.decodeRequest(reader, header.apiVersion).topics) {
        for (const { partition, fetchOffset } of partitions) {
          this.positions[partition] = fetchOffset;
        }
      }
    });
    onFrames(server, (frame) => {
      const header = fetches.get(frame.readInt32BE(0));
      if (header === undefined) return;
      fetches.delete(header.correlationId);
      const reader = new WireReader(frame);
      decodeResponseHeader(reader, header);
      this.onResponse(header.clientId ?? "", FETCH.decodeResponse(reader, header.apiVersion));
    });
  }
}

function onFrames(socket: Socket, handle: (frame: Buffer) => void): void {
  const frames = new Frames();
  socket.on("data", (chunk: Buffer) => {
    for (const frame of takeFrames(frames, Buffer.from(chunk))) handle(frame);
  });
}
