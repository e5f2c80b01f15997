/** A real OpenID provider, `oidc-provider`, on loopback. It issues tokens by the client credentials grant. */
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { copyFileSync } from "node:fs";
import { createServer } from "node:http";
import type { RequestListener } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { freePort } from "../../support/ports.ts";
import { installed, runIn } from "../../support/toolchain.ts";
import type { Toolchain } from "../../support/toolchain.ts";

export const AUDIENCE = "proglog";
/** The secret of every client. */
export const SECRET = "secret";

export const PACKAGES: Toolchain = {
  programs: ["npm"],
  source: import.meta.dirname,
  files: ["package.json"],
  async install(folder) {
    copyFileSync(join(PACKAGES.source, "package.json"), join(folder, "package.json"));
    const quiet = ["--silent", "--no-audit", "--no-fund", "--no-package-lock", "--ignore-scripts"];
    await runIn(folder, "npm", ["install", ...quiet]);
  },
};

interface Grant {
  readonly body: { readonly access_token: string };
  readonly oidc: { readonly client: { readonly clientId: string } };
}

type ProviderClass = new (
  issuer: string,
  configuration: object,
) => {
  callback(): RequestListener;
  on(event: "grant.success", listener: (grant: Grant) => void): void;
};

export interface IssuedToken {
  readonly client: string;
  readonly keyId: string;
  readonly token: string;
}

/** The lifetime of each client's tokens in seconds, by client id. */
type Lifetimes = Readonly<Record<string, number>>;

export class OidcProvider implements Disposable {
  readonly issuer: string;
  readonly issued: IssuedToken[] = [];
  readonly #Provider: ProviderClass;
  readonly #lifetimes: Lifetimes;
  readonly #port: number;
  readonly #server = createServer((request, response) => this.#handle?.(request, response));
  #handle: RequestListener | undefined;
  /** The first key signs, and all are published. */
  #keys: { readonly kid: string; readonly alg: string }[] = [];

  private constructor(Provider: ProviderClass, lifetimes: Lifetimes, port: number) {
    this.issuer = `http://127.0.0.1:${port}`;
    this.#Provider = Provider;
    this.#lifetimes = lifetimes;
    this.#port = port;
  }

  /** Starts with an RS256 key whose id is `old`. */
  static async start(lifetimes: Lifetimes): Promise<OidcProvider> {
    const require = createRequire(join(await installed(PACKAGES), "package.json"));
    const url = pathToFileURL(require.resolve("oidc-provider")).href;
    const { Provider } = (await import(url)) as { Provider: ProviderClass };
    const provider = new OidcProvider(Provider, lifetimes, await freePort());
    const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2_048 });
    provider.#use([{ ...privateKey.export({ format: "jwk" }), kid: "old", alg: "RS256" }]);
    await provider.listen();
    return provider;
  }

  get tokenUrl(): string {
    return `${this.issuer}/token`;
  }

  /** Signs with an ES256 key whose id is `new`, without publishing it in advance. */
  rotate(): void {
    const { privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const key = { ...privateKey.export({ format: "jwk" }), kid: "new", alg: "ES256" };
    this.#use([key, ...this.#keys]);
  }

  withdrawOldKey(): void {
    this.#use(this.#keys.slice(0, 1));
  }

  async tokenFor(client: string): Promise<string> {
    const response = await fetch(this.tokenUrl, {
      method: "POST",
      headers: { authorization: `Basic ${btoa(`${client}:${SECRET}`)}` },
      body: new URLSearchParams({ grant_type: "client_credentials" }),
    });
    return ((await response.json()) as Grant["body"]).access_token;
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(this.#port, "127.0.0.1"), "listening");
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  [Symbol.dispose](): void {
    this.stop();
  }

  /** The library reads its keys once, so a change replaces the instance, as a restart would. */
  #use(keys: { readonly kid: string; readonly alg: string }[]): void {
    this.#keys = keys;
    const { kid = "", alg } = keys[0] ?? {};
    const api = { scope: "", audience: AUDIENCE, accessTokenFormat: "jwt" };
    const provider = new this.#Provider(this.issuer, {
      jwks: { keys },
      clients: Object.keys(this.#lifetimes).map((id) => ({
        client_id: id,
        client_secret: SECRET,
        grant_types: ["client_credentials"],
        response_types: [],
        id_token_signed_response_alg: alg,
      })),
      ttl: {
        ClientCredentials: (_: unknown, { clientId }: { clientId: string }) =>
          this.#lifetimes[clientId],
      },
      features: {
        devInteractions: { enabled: false },
        clientCredentials: { enabled: true },
        resourceIndicators: {
          defaultResource: () => "urn:proglog",
          getResourceServerInfo: () => ({ ...api, jwt: { sign: { alg, kid } } }),
        },
      },
    });
    provider.on("grant.success", ({ body, oidc }) => {
      this.issued.push({ client: oidc.client.clientId, keyId: kid, token: body.access_token });
    });
    this.#handle = provider.callback();
  }
}
