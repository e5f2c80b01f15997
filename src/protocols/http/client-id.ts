import type { IncomingHttpHeaders } from "node:http";
import { CLIENT_ID_HEADER, decodeClientId } from "#base";

/** A web page sends its client id as a parameter in `Accept`, because a header of its own would need a CORS preflight. */
const ID_IN_ACCEPT = new RegExp(`;\\s*${CLIENT_ID_HEADER}=([^\\s,;]*)`);

/** The client id of a request; empty if it has none. */
export function clientIdIn(headers: IncomingHttpHeaders): string {
  return decodeClientId(headers[CLIENT_ID_HEADER] ?? ID_IN_ACCEPT.exec(headers.accept ?? "")?.[1]);
}
