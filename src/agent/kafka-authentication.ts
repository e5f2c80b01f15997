import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import { OAUTHBEARER } from "#protocols/kafka";
import type { Authentication } from "#protocols/kafka";
import { OAuthBearerLogin } from "#server/auth";
import type { Authorizer, Passwords, Tokens } from "#server/auth";
import { assert } from "#base";
import type { AgentConfig } from "./config/settings.ts";
import { isLoopback } from "./config/values.ts";

/** The ways to log in with SASL. */
interface Credentials {
  readonly passwords: Passwords | undefined;
  readonly tokens: Tokens | undefined;
}

/** Returns undefined if the server has neither users nor an issuer, in which case Kafka clients need no SASL. */
export function authenticationBy(
  { passwords, tokens }: Credentials,
  authorizer: Authorizer,
  config: AgentConfig,
): Authentication | undefined {
  if (passwords === undefined && tokens === undefined) return undefined;
  return {
    certified: (socket) => {
      const caller = authorizer.callerOf(socket);
      return caller.identity.kind === "client" ? caller : undefined;
    },
    named: (socket, user) => authorizer.callerNamed(socket, user),
    mechanisms: (socket) => {
      const isPrivate = maySendSecret(socket, config);
      const withToken = tokens !== undefined && isPrivate ? [OAUTHBEARER] : [];
      return [...(passwords?.mechanisms(isPrivate) ?? []), ...withToken];
    },
    begin: (mechanism, { remoteAddress = "" }) => {
      const exchange =
        mechanism === OAUTHBEARER
          ? tokens && new OAuthBearerLogin(tokens, remoteAddress, config.jwtPrincipalPrefix)
          : passwords?.begin(mechanism);
      assert(exchange !== undefined, "the mechanism was offered");
      return exchange;
    },
    users: () => passwords?.users ?? new Map(),
    onChange: (listener) => passwords?.onChange(listener) ?? ((): void => undefined),
  };
}

/** Whether a client may send its plaintext password, or its token, over this connection. */
function maySendSecret(socket: Socket, { insecurePasswords }: AgentConfig): boolean {
  if (socket instanceof TLSSocket || insecurePasswords) return true;
  // A listener on `::` reports IPv4 clients with the prefix `::ffff:`.
  return isLoopback(socket.remoteAddress?.replace(/^::ffff:/, "") ?? "");
}
