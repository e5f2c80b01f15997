/** Rejects settings that would leave a port open to clients without credentials. */
import { misconfigured } from "#base";
import { authenticatesClients, requiresLogin } from "#server/auth";
import type { AgentConfig } from "./settings.ts";
import { isLoopback, parseAddress } from "./values.ts";

/** Why a port may not listen on `host`; undefined if it may. `subject` names the setting that contains the host. */
function exposureProblem(config: AgentConfig, host: string, subject: string): string | undefined {
  if (isLoopback(host) || authenticatesClients(config) || config.insecure) return undefined;
  const tls = config.serverTlsCertFile === "" ? "--server-tls-cert-file and " : "";
  return (
    `${subject} is not a loopback address, so clients must authenticate over TLS: set ${tls}one of ` +
    "--server-tls-ca-file, --kafka-users-file and --jwt-issuer. Otherwise bind to 127.0.0.1, or let every client " +
    "read and write everything with --insecure"
  );
}

/** Yields a message for each setting that would give access to a client without credentials. */
export function* accessProblems(config: AgentConfig): Generator<string> {
  const host = parseAddress(config.bindAddr)?.host ?? "";
  const exposure = exposureProblem(config, host, `--bind-addr ${config.bindAddr}`);
  if (exposure !== undefined) yield exposure;
  // Without certificates, servers cannot authenticate each other, so any program could join the cluster and read all
  // records. A server that requires a login but has no TLS must therefore be alone and on loopback.
  const hasTls = config.serverTlsCertFile !== "";
  const hasOthers = config.startJoinAddrs.length > 0;
  if (!hasTls && config.aclPolicyFile !== "" && (hasOthers || !isLoopback(host))) {
    yield (
      `--acl-policy-file ${config.aclPolicyFile} was specified without --server-tls-cert-file: an ACL ` +
      "identifies clients and other servers by their certificates. Set " +
      "--server-tls-cert-file, --server-tls-key-file and --server-tls-ca-file, or remove " +
      "--acl-policy-file"
    );
  } else if (!hasTls && hasOthers && requiresLogin(config)) {
    yield (
      "--kafka-users-file was specified without --server-tls-cert-file, but the servers of a cluster need " +
      "certificates to authenticate each other. Set --server-tls-cert-file, --server-tls-key-file and " +
      "--server-tls-ca-file, or protect only the Kafka port with --insecure"
    );
  }
  if (config.kafkaUsersFile !== "" && config.kafkaPort === 0 && !hasTls) {
    yield "--kafka-users-file requires either --kafka-port or --server-tls-cert-file";
  }
  if (config.serfRpcAddr !== "" && config.serfRpcAuth === "" && requiresLogin(config)) {
    yield (
      "--serf-rpc-addr has no token, so any local user could stop this server or read its gossip keys without " +
      "a login: set PROGLOG_SERF_RPC_AUTH"
    );
  }
}

const LISTENERS = ["kafkaListener", "registryListener"] as const;

/** Applies the rule for `bindAddr` to the listeners that have a host of their own. Throws `CONFIGURATION`. */
export function checkListeners(
  config: AgentConfig,
  options: {
    readonly [Name in (typeof LISTENERS)[number]]?: { readonly host: string } | undefined;
  },
): void {
  for (const name of LISTENERS) {
    const host = options[name]?.host;
    const problem =
      host === undefined ? undefined : exposureProblem(config, host, `${name} ${host}`);
    if (problem !== undefined) throw misconfigured(problem);
  }
}
