/**
 * # auth: identity and permissions
 *
 * - `pem.ts` reads certificates, keys and authorities, for servers and clients alike. `tls.ts` reads the files of a
 *   server, and reads them again when they change; `expiry.ts` warns before they expire.
 * - `identity.ts` identifies the other end of a connection by its certificate: a server of this cluster, a
 *   client, or neither. `identity-chain.ts` finds the authority that a certificate descends from.
 * - `policy.ts` evaluates a Casbin model and its policy. `policy-index.ts` selects the lines that Casbin has to
 *   evaluate; `policy-lines.ts` and `policy-fields.ts` check both files before use.
 * - `authorizer.ts` applies all of this to a connection.
 * - `scram.ts` checks passwords without knowing them, `users.ts` reads the file of users, and `sasl.ts`
 *   authenticates them for protocols with SASL.
 * - `issue-certificate.ts` issues certificates for clusters without an authority of their own.
 *
 * Invariants:
 * - A server is never a client, and a client never a server, whatever their names are.
 * - A certificate that could be read in two ways is rejected.
 * - Files that cannot be used are reported once, and the previous ones stay in force.
 * - A decision holds for one version of the policy.
 * - A server without certificates for clients and without a policy does no work here for a call.
 *
 * Not in this folder: which call needs which permission (one table in `server`), revocation lists
 * (issue short-lived certificates, and remove the name from the policy), and tokens.
 */
export { Authorizer, type AuthorizerOptions, type AuthorizedCaller } from "./authorizer.ts";
export {
  createAuthority,
  issueCertificate,
  type CertificateKind,
  type IssueOptions,
  type KeyPairPem,
} from "./issue-certificate.ts";
export { ExpiryWatch, type ExpiryOptions } from "./expiry.ts";
export {
  ANY_PEER,
  identityOf,
  isClientName,
  isClusterName,
  type Identity,
  type IdentityRules,
} from "./identity.ts";
export { readAuthorities, readPair, type PemSource } from "./pem.ts";
export { DEFAULT_MODEL, parsePolicy, type Action, type Policy } from "./policy/policy.ts";
export { Reloaded, type ReloadedOptions } from "./reloaded.ts";
export { Passwords, type SaslExchange, type SaslStep } from "./sasl.ts";
export { openTlsFiles, type TlsMaterial, type TlsPaths } from "./tls.ts";
export { userLine, Users } from "./users.ts";
