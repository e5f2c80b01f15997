import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import * as https from "node:https";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";

export type Reply = (response: ServerResponse, request: IncomingMessage) => void;

export const MOCK_SECRET = "secret/of+the-mock";

export interface MockS3 {
  readonly env: Readonly<Record<string, string>>;
  readonly requests: IncomingMessage[];
  /** The replies to the next requests. The last one is repeated. */
  replyWith(...replies: Reply[]): void;
}

/**
 * Starts an HTTP server that sends scripted replies, to simulate faults that a real S3 server cannot produce on demand.
 */
export async function startMockS3(
  t: TestContext,
  tls?: { cert: string; key: string },
): Promise<MockS3> {
  const requests: IncomingMessage[] = [];
  let replies: Reply[] = [];
  const respond = (request: IncomingMessage, response: ServerResponse): void => {
    requests.push(request);
    (replies.length > 1 ? replies.shift() : replies[0])?.(response, request);
  };
  const server = tls === undefined ? createServer(respond) : https.createServer(tls, respond);
  server.on("checkContinue", respond).listen(0, "127.0.0.1");
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  await once(server, "listening");
  const scheme = tls === undefined ? "http" : "https";
  const env = {
    AWS_ENDPOINT_URL: `${scheme}://127.0.0.1:${(server.address() as AddressInfo).port}`,
    AWS_ACCESS_KEY_ID: "key",
    AWS_SECRET_ACCESS_KEY: MOCK_SECRET,
  };
  return { env, requests, replyWith: (...next) => (replies = next) };
}

export function reply(status: number, body = "", headers: Record<string, string> = {}): Reply {
  return (response) => {
    response.writeHead(status, { "content-length": Buffer.byteLength(body), ...headers }).end(body);
  };
}

export function errorReply(status: number, code: string, more = "", headers = {}): Reply {
  return reply(
    status,
    `<?xml version="1.0"?>\n<Error><Code>${code}</Code>${more}</Error>`,
    headers,
  );
}
