import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { AgentConfig } from "../../src/agent/index.ts";
import { createAuthority, issueCertificate } from "../../src/server/auth/index.ts";
import type { KeyPairPem } from "../../src/server/auth/index.ts";

export const POLICY_LINES = 1_000;
export const SUBJECT = "shop";
const HOSTS: readonly string[] = ["127.0.0.1"];
/** The default of `cluster-name`, which the certificate of a peer must contain. */
const CLUSTER_NAME = "proglog";

/** The files for mutual TLS and an ACL, with one client. */
export class Security {
  /** Has `ca.pem`, and the client's key and certificate in `client.pem`. */
  readonly folder: string;
  readonly tls: { readonly ca: string; readonly cert: string; readonly key: string };
  readonly #authority: KeyPairPem;

  private constructor(folder: string, authority: KeyPairPem, client: KeyPairPem) {
    this.folder = folder;
    this.tls = { ca: authority.cert, ...client };
    this.#authority = authority;
  }

  /** The ACL gives the client all permissions for `objects`. Its other lines are for other clients. */
  static async write(folder: string, objects: readonly string[]): Promise<Security> {
    mkdirSync(folder);
    const authority = await createAuthority("bench");
    const client = await issueCertificate({ authority, kind: "client", name: SUBJECT });
    const own = objects.flatMap((object) =>
      ["produce", "consume", "administer"].map((action) => `p, ${SUBJECT}, ${object}, ${action}\n`),
    );
    const others = Array.from(
      { length: POLICY_LINES - own.length },
      (_, n) => `p, team-${n % 100}, topic-${n}, ${n % 2 === 0 ? "produce" : "consume"}\n`,
    );
    const security = new Security(folder, authority, client);
    security.#write("ca.pem", authority.cert);
    security.#write("client.pem", `${client.key}\n${client.cert}`);
    security.#write("policy.csv", [...others, ...own].join(""));
    return security;
  }

  /** Issues a certificate, and returns the settings of its server. A member of a cluster needs the kind `peer`. */
  async serverSettings(kind: "server" | "peer", name: string): Promise<Partial<AgentConfig>> {
    const { cert, key } = await this.#issue(kind, name);
    return {
      serverTlsCaFile: join(this.folder, "ca.pem"),
      serverTlsCertFile: this.#write(`${name}.pem`, cert),
      serverTlsKeyFile: this.#write(`${name}-key.pem`, key),
      aclPolicyFile: join(this.folder, "policy.csv"),
    };
  }

  /** Lines of `server.properties` that add mutual TLS to the listener of `KafkaSetup`, which replication uses too. */
  async brokerSettings(): Promise<string[]> {
    const { cert, key } = await this.#issue("peer", "broker");
    this.#write("broker.pem", `${key}\n${cert}`);
    return [
      "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT",
      "inter.broker.listener.name=PLAINTEXT",
      "ssl.client.auth=required",
      ...this.#javaStores("broker.pem"),
    ];
  }

  /** The settings of Kafka's Java client, as `name=value`. */
  get javaClientSettings(): string[] {
    return ["security.protocol=SSL", ...this.#javaStores("client.pem")];
  }

  #javaStores(keyFile: string): string[] {
    return [
      "ssl.truststore.type=PEM",
      `ssl.truststore.location=${join(this.folder, "ca.pem")}`,
      "ssl.keystore.type=PEM",
      `ssl.keystore.location=${join(this.folder, keyFile)}`,
    ];
  }

  #issue(kind: "server" | "peer", name: string): Promise<KeyPairPem> {
    return issueCertificate({
      authority: this.#authority,
      kind,
      name,
      hosts: HOSTS,
      clusterName: CLUSTER_NAME,
    });
  }

  #write(name: string, text: string): string {
    writeFileSync(join(this.folder, name), text, { mode: 0o600 });
    return join(this.folder, name);
  }
}
