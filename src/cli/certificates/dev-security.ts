import { writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import * as path from "node:path";
import { shellWord } from "#base";
import type { AgentConfig } from "#agent";
import { initAuthority, issueFromFiles, writeBrowserFile } from "./files.ts";

const HOSTS = ["localhost", "127.0.0.1", "::1"];
/**
 * The certificate lifetime. It is short in case the files are left behind, but longer than the servers' 30-day expiry
 * warning.
 */
const DAYS = 90;
/** The cluster name in the certificates of the servers. */
const DEV_CLUSTER_NAME = "proglog";
const POLICY = ["produce", "consume", "administer", "backup"]
  .map((action) => `p, root, *, ${action}\n`)
  .join("");

/** The server settings and client options for using the certificates and ACL that `dev --secure` generates. */
export interface DevSecurity {
  readonly settings: Partial<AgentConfig>;
  /** The peer certificate settings of each server, by server name. */
  readonly peers: ReadonlyMap<string, Partial<AgentConfig>>;
  /** Environment variables that authenticate the CLI as the client `root`. */
  readonly variables: string;
  /** The curl options that authenticate as the client `root`. */
  readonly curl: string;
  /** Instructions for authenticating a browser as `root`. */
  readonly browser: string;
}

/**
 * Creates a folder with a CA, a certificate for the client ports, a peer certificate for each server, two client
 * certificates and an ACL. As in _Distributed Services with Go_, the client `root` has all permissions and `nobody` has
 * none.
 */
export async function makeDevSecurity(
  folder: string,
  names: readonly string[],
): Promise<DevSecurity> {
  const ca = await initAuthority(folder, "proglog dev", DAYS);
  const server = await issueFromFiles(folder, {
    kind: "server",
    name: "localhost",
    days: DAYS,
    hosts: [...HOSTS, hostname()],
  });
  const root = await issueFromFiles(folder, { kind: "client", name: "root", days: DAYS });
  await issueFromFiles(folder, { kind: "client", name: "nobody", days: DAYS });
  const { file, password } = await writeBrowserFile(folder, "root");
  const peers = new Map<string, Partial<AgentConfig>>();
  for (const name of names) {
    const issued = { kind: "peer", name, days: DAYS, clusterName: DEV_CLUSTER_NAME } as const;
    const { cert, key } = await issueFromFiles(folder, issued);
    peers.set(name, { clusterName: DEV_CLUSTER_NAME, peerTlsCertFile: cert, peerTlsKeyFile: key });
  }
  const aclPolicyFile = path.join(folder, "policy.csv");
  await writeFile(aclPolicyFile, POLICY);
  return {
    settings: {
      serverTlsCertFile: server.cert,
      serverTlsKeyFile: server.key,
      serverTlsCaFile: ca.cert,
      aclPolicyFile,
    },
    peers,
    variables: [
      `PROGLOG_TLS_CA_FILE=${shellWord(ca.cert)}`,
      `PROGLOG_TLS_CERT_FILE=${shellWord(root.cert)}`,
      `PROGLOG_TLS_KEY_FILE=${shellWord(root.key)}`,
    ].join(" "),
    curl: `--cacert ${shellWord(ca.cert)} --cert ${shellWord(root.cert)} --key ${shellWord(root.key)}`,
    browser: `import ${file} with the password ${password}, and trust the CA ${ca.cert}`,
  };
}
