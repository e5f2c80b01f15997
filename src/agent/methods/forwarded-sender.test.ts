import assert from "node:assert/strict";
import { test } from "node:test";
import { CONTROL_METHODS } from "#api/codecs";
import { clientIdCharsMax } from "../../base/limits.ts";
import { decodeSender, encodeSender } from "./forwarded-sender.ts";

const { encodeRequest, decodeRequest } = CONTROL_METHODS.GetJobState;
const REQUEST = Buffer.from(encodeRequest({ group: "billing", offset: 7 }));

test("the leader learns the client's names, and a leader that does not know them skips them", () => {
  for (const clientId of ["", "a b", "€".repeat(clientIdCharsMax)]) {
    const names = encodeSender({ subject: "ann", clientId, connection: "12" });
    const message = Buffer.concat([names, REQUEST]);
    assert.deepEqual(decodeSender("ann", message, 3), {
      subject: "ann",
      clientId,
      connection: "3/12",
    });
    assert.deepEqual(decodeRequest(message), decodeRequest(REQUEST));
  }
});

test("the clients of a follower that sends no names count as one connection", () => {
  for (const request of [REQUEST, Buffer.alloc(0)]) {
    assert.deepEqual(decodeSender("", request, 3), { subject: "", clientId: "", connection: "3/" });
  }
});
