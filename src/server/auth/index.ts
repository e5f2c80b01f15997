/**
 * # server/auth: identity and permissions
 *
 * A caller is identified by its certificate, a password (SASL, or Basic) or a token (`tokens`). A Casbin model and its policy decide
 * what it may do. Certificates, users and the policy are read again when their files change. Clusters without a CA of
 * their own can issue certificates here.
 *
 * Invariants:
 * - A server's certificate is never accepted as a client's, or vice versa, regardless of the name in it.
 * - A certificate with an ambiguous identity is rejected.
 * - If a changed file is invalid, the error is reported once, and the previously loaded contents stay in effect.
 * - A cached access decision is valid only until the policy changes.
 * - Without client certificates and a policy, this folder adds no per-call overhead.
 *
 * Not in this folder: which call needs which permission (one table in `service`), revocation lists (issue short-lived
 * certificates, and remove the name from the policy), and issuing tokens.
 */
export { Authorizer } from "./authorizer.ts";
export { HeaderLogins } from "./header-logins.ts";
export {
  createAuthority,
  issueCertificate,
  type CertificateKind,
  type IssueOptions,
  type KeyPairPem,
} from "./issue-certificate.ts";
export { ExpiryWatch } from "./expiry.ts";
export {
  ANY_PEER,
  identityOf,
  isClientName,
  isClusterName,
  type IdentityRules,
} from "./identity.ts";
export { chainOrigin } from "./identity-chain.ts";
export { OAuthBearerLogin } from "./oauthbearer.ts";
export { readAnyPair, readAuthorities, readPair, type PemPair, type PemSource } from "./pem.ts";
export { DEFAULT_MODEL } from "./policy/default-model.ts";
export { parsePolicy, type Policy } from "./policy/policy.ts";
export { Reloaded } from "./reloaded.ts";
export { Passwords } from "./sasl.ts";
export { authenticatesClients, requiresLogin } from "./login-rules.ts";
export { allowsRole, isClientCertificate, openTlsFiles, type TlsMaterial } from "./tls.ts";
export { openTokens } from "./tokens/open.ts";
export { StoredKeys } from "./tokens/stored-keys.ts";
export type { Tokens } from "./tokens/tokens.ts";
export type { VerifiedToken } from "./tokens/verified-token.ts";
export { userLine, Users } from "./users.ts";
export { createPkcs12 } from "./pkcs12.ts";
