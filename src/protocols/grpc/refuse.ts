import type { Socket } from "node:net";

/** An HTTP/2 GOAWAY frame (RFC 9113, section 6.8): no stream was processed, and the error is REFUSED_STREAM. */
const GOAWAY = Buffer.from("000008" + "07" + "00" + "00000000" + "00000000" + "00000007", "hex");

/**
 * Closes an HTTP/2 connection for which there is no room, so that the client retries with backoff.
 *
 * Silence after a TLS handshake is how a server rejects a certificate, and proglog's client does not retry that. The
 * frame shows that the certificate was accepted. It must not follow a SETTINGS frame: gRPC clients would count the
 * connection as established, and reconnect without a pause.
 */
export function refuseHttp2(socket: Socket): void {
  if (!("encrypted" in socket)) {
    socket.destroy();
    return;
  }
  socket.resume().write(GOAWAY);
  socket.destroySoon();
}
