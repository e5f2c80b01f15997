/**
 * Tells the leader the client id and the connection of a forwarded call, so that it can share its limits among the
 * clients of one principal. The principal itself travels separately.
 *
 * The names precede the request as a protobuf field, which the request's decoder skips as unknown. Its content is the
 * connection, a space, and the client id.
 */
import type { Sender } from "#base";

/** The tag of field 19,000. Protobuf reserves that number, so no request can ever declare it. */
const TAG = Buffer.of(0xc2, 0xa3, 0x09);
/** The length is a varint of two bytes, which is enough for a client id of `clientIdCharsMax`. */
const HEAD_BYTES = TAG.length + 2;

export function encodeSender({ clientId = "", connection = "" }: Sender): Buffer {
  const names = `${connection} ${clientId}`;
  const length = Buffer.byteLength(names);
  const field = Buffer.allocUnsafe(HEAD_BYTES + length);
  field.set(TAG);
  field[TAG.length] = 0x80 | (length & 0x7f);
  field[TAG.length + 1] = length >> 7;
  field.write(names, HEAD_BYTES);
  return field;
}

/**
 * Returns the sender of a request that the server `replicaId` has forwarded. If that server has sent no names, all its
 * clients count as one connection.
 */
export function decodeSender(subject: string, request: Buffer, replicaId: number): Sender {
  let names = " ";
  if (request.length >= HEAD_BYTES && TAG.compare(request, 0, TAG.length) === 0) {
    const length =
      (request.readUInt8(TAG.length) & 0x7f) | (request.readUInt8(TAG.length + 1) << 7);
    names = request.toString("utf8", HEAD_BYTES, HEAD_BYTES + length);
  }
  const at = names.indexOf(" ");
  // Each server numbers its own connections.
  return {
    subject,
    clientId: names.slice(at + 1),
    connection: `${replicaId}/${names.slice(0, at)}`,
  };
}
