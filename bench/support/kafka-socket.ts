import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { Deque } from "../../src/base/index.ts";
import type { Api, ApiTable } from "../../src/protocols/kafka/api.ts";
import type { Decoded, Encodable } from "../../src/protocols/kafka/fields.ts";
import { Frames } from "../../src/protocols/kafka/frames.ts";
import {
  decodeResponseHeader,
  encodeRequestHeader,
} from "../../src/protocols/kafka/messages/index.ts";
import { takeFrames } from "../../src/protocols/kafka/testing/take-frames.ts";
import { WireReader, WireWriter } from "../../src/protocols/kafka/wire.ts";

interface Waiting {
  readonly resolve: (frame: Buffer) => void;
  readonly reject: (error: Error) => void;
}

/** A connection to a port for Kafka's clients that costs little, because a row has thousands. */
export class KafkaSocket {
  readonly #socket: Socket;
  readonly #frames = new Frames();
  /** The requests without an answer. A server answers them in their order. */
  readonly #waiting = new Deque<Waiting>();

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on("data", (chunk: Buffer) => {
      for (const frame of takeFrames(this.#frames, chunk)) this.#waiting.shift()?.resolve(frame);
    });
    socket.on("close", () => {
      const error = new Error("the server closed the connection");
      while (this.#waiting.length > 0) this.#waiting.shift()?.reject(error);
    });
  }

  static async open(address: string): Promise<KafkaSocket> {
    const [host = "", port] = address.split(":");
    const socket = connect({ host, port: Number(port), noDelay: true });
    await once(socket, "connect");
    return new KafkaSocket(socket);
  }

  [Symbol.dispose](): void {
    this.#socket.destroy();
  }

  async ask<T extends ApiTable>(
    api: Api<T>,
    apiVersion: number,
    request: Encodable<T["request"]>,
  ): Promise<Decoded<T["response"]>> {
    const header = { apiKey: api.key, apiVersion, correlationId: 0, clientId: "bench" };
    const writer = new WireWriter();
    encodeRequestHeader(writer, header);
    api.encodeRequest(writer, request, apiVersion);
    const length = Buffer.alloc(Frames.LENGTH_BYTES);
    length.writeInt32BE(writer.length);
    const answered = new Promise<Buffer>((resolve, reject) => {
      this.#waiting.push({ resolve, reject });
    });
    this.#socket.write(Buffer.concat([length, ...writer.finish()]));
    const reader = new WireReader(await answered);
    decodeResponseHeader(reader, header);
    return api.decodeResponse(reader, apiVersion);
  }
}
