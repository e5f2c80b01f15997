import { METHODS } from "node:http";

/** Whether the first bytes of a connection belong to a protocol; `maybe` if there are too few. */
export type Verdict = "yes" | "no" | "maybe";

/** The start of HTTP/2 without TLS, which gRPC uses (RFC 9113, section 3.4). */
const HTTP2_PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
/** The start of a TLS handshake record, of any version (RFC 8446, section 5.1). */
const TLS_START = Buffer.from([0x16, 0x03]);
const HTTP1_STARTS = METHODS.map((method) => Buffer.from(`${method} `, "latin1"));

/** Whether `bytes` starts with `prefix`; `maybe` if it matches so far but is too short. */
export function sniffPrefix(bytes: Uint8Array, prefix: Uint8Array): Verdict {
  const length = Math.min(bytes.length, prefix.length);
  for (let at = 0; at < length; at++) if (bytes[at] !== prefix[at]) return "no";
  return bytes.length >= prefix.length ? "yes" : "maybe";
}

export function sniffHttp2(bytes: Uint8Array): Verdict {
  return sniffPrefix(bytes, HTTP2_PREFACE);
}

export function sniffTls(bytes: Uint8Array): Verdict {
  return sniffPrefix(bytes, TLS_START);
}

/** An HTTP/1 request starts with a method and a space. */
export function sniffHttp1(bytes: Uint8Array): Verdict {
  let best: Verdict = "no";
  for (const start of HTTP1_STARTS) {
    const verdict = sniffPrefix(bytes, start);
    if (verdict === "yes") return "yes";
    if (verdict === "maybe") best = "maybe";
  }
  return best;
}
