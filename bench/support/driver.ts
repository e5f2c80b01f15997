import { Client, credentials } from "@grpc/grpc-js";
import type { ClientDuplexStream } from "@grpc/grpc-js";
import { LOG_METHODS } from "../../src/api/codecs/index.ts";
import type { LogMethodName } from "../../src/api/codecs/index.ts";
import * as limits from "../../src/clients/node/limits.ts";

/** The channel options of the Node client that affect its speed. */
const CHANNEL_OPTIONS = {
  "grpc.max_send_message_length": -1,
  "grpc.max_receive_message_length": -1,
  "grpc-node.flow_control_window": limits.clientWindowBytes,
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.use_local_subchannel_pool": 1,
};

/** A plain grpc-js client for the log's methods of any server. */
export class Driver implements Disposable {
  readonly #client: Client;

  constructor(address: string) {
    this.#client = new Client(address, credentials.createInsecure(), CHANNEL_OPTIONS);
  }

  unary(
    name: LogMethodName,
    request: Buffer,
    done: (error: unknown, reply?: Buffer) => void,
  ): void {
    const { path, requestSerialize, responseDeserialize } = LOG_METHODS[name];
    this.#client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, done);
  }

  duplex(name: LogMethodName): ClientDuplexStream<Buffer, Buffer> {
    const { path, requestSerialize, responseDeserialize } = LOG_METHODS[name];
    return this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}

export interface Load {
  readonly count: number;
  readonly inFlight: number;
  /** Returns the n-th request. */
  readonly request: (n: number) => Buffer;
  /** Called for every answer. What it throws ends the load. */
  readonly onReply?: (reply: Buffer, n: number) => void;
}

/** Makes unary calls with `inFlight` of them unanswered at any time. */
export function callUnary(driver: Driver, name: LogMethodName, load: Load): Promise<void> {
  const { count, inFlight, request, onReply } = load;
  return new Promise((resolve, reject) => {
    let sent = 0;
    let answered = 0;
    const send = (): void => {
      const n = sent++;
      driver.unary(name, request(n), (error, reply) => {
        if (error !== null || reply === undefined) {
          reject(error instanceof Error ? error : new Error("an empty answer"));
          return;
        }
        onReply?.(reply, n);
        answered += 1;
        if (answered === count) resolve();
        else if (sent < count) send();
      });
    };
    for (let n = 0; n < Math.min(inFlight, count); n++) send();
  });
}
