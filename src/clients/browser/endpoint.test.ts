/** How the browser client reacts when the server rejects or ends its token. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Endpoint } from "./endpoint.ts";

const ENDED = { code: "UNAVAILABLE", message: "ended", details: { reason: "token-ended" } };
const INVALID = { code: "UNAUTHENTICATED", message: "no", details: { reason: "token-invalid" } };

/** A client whose token function returns `t1`, `t2` and so on. It gets these responses, and then empty ones. */
function client(responses: Response[], attemptsMax?: number) {
  const sent: unknown[] = [];
  let count = 0;
  const endpoint = new Endpoint("https://127.0.0.1:1", {
    attemptsMax,
    token: () => `t${++count}`,
    fetch: (_url, init) => {
      sent.push(new Headers(init?.headers).get("authorization"));
      return Promise.resolve(responses.shift() ?? new Response());
    },
  });
  const get = () => endpoint.get("/", undefined, (response) => response.text());
  return { endpoint, sent, get };
}

function failure(error: object): Response {
  return Response.json({ error }, { status: 401 });
}

test("a call whose token has ended is repeated with a new one, without using an attempt", async () => {
  const { sent, get } = client([failure(ENDED)], 1);
  await get();
  assert.deepEqual(sent, ["Bearer t1", "Bearer t2"]);
});

test("a token that ends during a stream is not sent again", async () => {
  const stream = new Response(`event: failure\ndata: ${JSON.stringify({ error: ENDED })}\n\n`);
  const { endpoint, sent, get } = client([stream]);
  await assert.rejects(endpoint.events("/", undefined).next(), { message: "ended" });
  await get();
  assert.deepEqual(sent, ["Bearer t1", "Bearer t2"]);
});

test("a rejected replacement is final only for a client that has never had a response", async () => {
  const fresh = client([failure(INVALID), failure(INVALID)], 2);
  await assert.rejects(fresh.get(), { code: "UNAUTHENTICATED" });
  const working = client([new Response(), failure(INVALID), failure(INVALID)], 2);
  await working.get();
  await assert.rejects(working.get(), { code: "UNAVAILABLE" });
});
