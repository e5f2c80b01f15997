import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import type { SASL_AUTHENTICATE, SASL_HANDSHAKE } from "../messages/index.ts";

export function saslHandshake(
  { mechanism }: RequestOf<typeof SASL_HANDSHAKE>,
  { login, version }: KafkaCall,
): ResponseOf<typeof SASL_HANDSHAKE> {
  return login.choose(mechanism, version);
}

export function saslAuthenticate(
  { authBytes }: RequestOf<typeof SASL_AUTHENTICATE>,
  { login }: KafkaCall,
): Promise<ResponseOf<typeof SASL_AUTHENTICATE>> {
  return login.authenticate(authBytes);
}
