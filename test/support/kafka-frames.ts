import type { Api, ApiTable } from "../../src/protocols/kafka/api.ts";
import { Frames } from "../../src/protocols/kafka/frames.ts";
import { encodeRequestHeader } from "../../src/protocols/kafka/messages/index.ts";
import { WireWriter } from "../../src/protocols/kafka/wire.ts";

/** A request as it is sent: with its length and its header. */
export function requestFrame<T extends ApiTable>(
  api: Api<T>,
  version: number,
  request: object,
): Buffer {
  const writer = new WireWriter();
  const header = { apiKey: api.key, apiVersion: version, correlationId: 1, clientId: "t" };
  encodeRequestHeader(writer, header);
  api.encodeRequest(writer, request as never, version);
  const length = Buffer.alloc(Frames.LENGTH_BYTES);
  length.writeInt32BE(writer.length);
  return Buffer.concat([length, ...writer.finish()]);
}
