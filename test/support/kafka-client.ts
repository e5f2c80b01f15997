import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { SecureContext } from "node:tls";
import type { Api, ApiTable } from "../../src/protocols/kafka/api.ts";
import type { Decoded } from "../../src/protocols/kafka/fields.ts";
import { Frames } from "../../src/protocols/kafka/frames.ts";
import {
  decodeResponseHeader,
  encodeRequestHeader,
} from "../../src/protocols/kafka/messages/index.ts";
import { takeFrames } from "../../src/protocols/kafka/testing/take-frames.ts";
import { WireReader, WireWriter } from "../../src/protocols/kafka/wire.ts";

const KEEPALIVE_MS = 3_000;

/** A connection to the port for Kafka's clients that sends any request, in any order. */
export class KafkaClient implements Disposable {
  readonly closed: Promise<unknown>;
  clientId = "t";
  correlationId = 1;
  readonly #socket: Socket;
  readonly #frames: AsyncIterator<Buffer, undefined>;

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.closed = new Promise((resolve) => socket.once("close", resolve));
    this.#frames = framesOf(socket);
  }

  /** With an authority, the connection uses TLS, and presents `pair`. Many connections can share a context. */
  static async open(
    address: string,
    ca?: string | SecureContext,
    pair?: { cert: string; key: string },
  ): Promise<KafkaClient> {
    const [host = "", port] = address.split(":");
    const at = { host, port: Number(port) };
    const trust = typeof ca === "string" ? { ca, ...pair } : { secureContext: ca };
    const socket = ca === undefined ? connect(at) : connectTls({ ...at, ...trust });
    socket.on("error", () => undefined);
    await once(socket, ca === undefined ? "connect" : "secureConnect");
    // A killed server resets the connection with a single packet. If a congested link drops that packet, only a
    // keepalive probe can end the wait for a response.
    socket.setKeepAlive(true, KEEPALIVE_MS);
    return new KafkaClient(socket);
  }

  /** Sends a request, and returns its response. */
  async ask<T extends ApiTable>(
    api: Api<T>,
    version: number,
    request: object,
  ): Promise<Decoded<T["response"]>> {
    const writer = new WireWriter();
    const header = {
      apiKey: api.key,
      apiVersion: version,
      correlationId: this.correlationId,
      clientId: this.clientId,
    };
    encodeRequestHeader(writer, header);
    api.encodeRequest(writer, request as never, version);
    const reader = new WireReader(await this.askBare(Buffer.concat(writer.finish())));
    decodeResponseHeader(reader, header);
    return api.decodeResponse(reader, version);
  }

  /** Sends bytes after their length, and returns the next answer. Rejects if the connection is closed instead. */
  async askBare(bytes: Buffer): Promise<Buffer> {
    const length = Buffer.alloc(Frames.LENGTH_BYTES);
    length.writeInt32BE(bytes.length);
    this.#socket.write(Buffer.concat([length, bytes]));
    const { value, done } = await this.#frames.next();
    if (done === true) throw new Error("the server closed the connection");
    return value;
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }
}

async function* framesOf(socket: Socket): AsyncGenerator<Buffer, undefined> {
  const frames = new Frames();
  for await (const chunk of socket as AsyncIterable<Buffer>) yield* takeFrames(frames, chunk);
  return undefined;
}
