/** SaslHandshake and SaslAuthenticate: choose a mechanism, then exchange its messages. */
import { api } from "../api.ts";
import type { Api } from "../api.ts";

const saslHandshake = {
  key: 17,
  name: "SaslHandshake",
  min: 0,
  max: 1,
  request: { mechanism: "string" },
  response: { errorCode: "int16", mechanisms: { array: "string" } },
} as const;

const saslAuthenticate = {
  key: 36,
  name: "SaslAuthenticate",
  min: 0,
  max: 2,
  flexibleFrom: 2,
  request: { authBytes: "bytes" },
  response: {
    errorCode: "int16",
    errorMessage: { type: "string", nullableSince: 0, default: null },
    authBytes: "bytes",
    sessionLifetimeMs: { type: "int64", since: 1, default: 0 },
  },
} as const;

export const SASL_HANDSHAKE: Api<typeof saslHandshake> = api(saslHandshake);
export const SASL_AUTHENTICATE: Api<typeof saslAuthenticate> = api(saslAuthenticate);
